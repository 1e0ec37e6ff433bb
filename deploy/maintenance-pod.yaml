# A one-off pod with the volume of a stopped node, in which `kubectl exec` runs `snapshot restore`, `recover` or `unblock`.
# docs/operating/backup.md has the steps, which fill in the image and the claim.
apiVersion: v1
kind: Pod
metadata:
  # Without the label `app: raft`, so that neither the Service nor the disruption budget counts it.
  name: raft-maintenance
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: raft
      image: raft-tui:local
      # The image has no `sleep`. This command touches no file, and waits for input that never comes.
      args: [core]
      stdin: true
      resources:
        requests: { cpu: 100m, memory: 1Gi }
        limits: { memory: 1Gi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /var/lib/raft-tui }
        # `snapshot restore -` keeps the backup here while it verifies it.
        - { name: tmp, mountPath: /tmp }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-raft-0 }
    - name: tmp
      emptyDir: {}
