# Three nodes with TLS. They need the secret `raft`; docs/operating/deploying.md has the steps.
apiVersion: v1
kind: Service
metadata:
  name: raft
spec:
  clusterIP: None
  # A pod is ready only when it reaches a majority, so its peers must find it before that.
  publishNotReadyAddresses: true
  selector: { app: raft }
  ports:
    - { name: peer, port: 7001 }
    - { name: control, port: 7101 }
    - { name: metrics, port: 9464 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raft
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: raft }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raft
spec:
  serviceName: raft
  replicas: 3
  # No pod becomes ready until a majority is running, so they must start together.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and stops a pod even while another is down.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # Clears the default that an existing StatefulSet has.
  selector:
    matchLabels: { app: raft }
  template:
    metadata:
      labels: { app: raft }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: raft }
      containers:
        - name: raft
          # Replace this with the image that you built from deploy/Dockerfile.
          image: raft-tui:local
          env:
            - name: RAFT_TUI_NODE_ID
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            # New ids for pods whose volume was lost.
            - name: RAFT_TUI_NODE_ID_MAP
              valueFrom:
                configMapKeyRef: { name: raft-ids, key: map, optional: true }
            # The data directory after a restore or a recovery. The image has the default.
            - name: RAFT_TUI_NODE_DATA_DIR
              valueFrom:
                configMapKeyRef: { name: raft-data, key: dir, optional: true }
            - { name: RAFT_TUI_NODE_CLUSTER, value: prod }
            - { name: RAFT_TUI_NODE_PEERS, value: "1=raft-0.raft:7001,2=raft-1.raft:7001,3=raft-2.raft:7001" }
            # Exists only for the first start, so that pods that lose their volumes cannot found a second cluster.
            - name: RAFT_TUI_NODE_BOOTSTRAP_ONCE
              valueFrom:
                configMapKeyRef: { name: raft-bootstrap, key: enabled, optional: true }
            # Not the pod's name, which DNS caches may resolve to the address of the pod that it replaces.
            - { name: RAFT_TUI_NODE_ADVERTISE_CONTROL, value: "$(POD_IP):7101" }
            # The image listens on IPv4. If pods have IPv6 addresses, add these:
            # - { name: RAFT_TUI_NODE_LISTEN, value: "[::]:7001" }
            # - { name: RAFT_TUI_NODE_CONTROL, value: "[::]:7101" }
            # - { name: RAFT_TUI_NODE_METRICS, value: "[::]:9464" }
            - { name: RAFT_TUI_NODE_TOKEN_FILE, value: /etc/raft-tui/tokens }
            - { name: RAFT_TUI_NODE_TLS_CA, value: /etc/raft-tui/ca.pem }
            - { name: RAFT_TUI_NODE_TLS_CERT, value: "/etc/raft-tui/n{id}.pem" }
            - { name: RAFT_TUI_NODE_TLS_KEY, value: "/etc/raft-tui/n{id}.key" }
            # For `kubectl exec raft-0 -- raft-tui status`.
            - { name: RAFT_TUI_ENDPOINTS, value: "127.0.0.1:7101" }
            - { name: RAFT_TUI_TOKEN_FILE, value: /etc/raft-tui/tokens }
            - { name: RAFT_TUI_TLS_CA, value: /etc/raft-tui/ca.pem }
          startupProbe:
            httpGet: { scheme: HTTPS, port: 9464, path: /livez }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { scheme: HTTPS, port: 9464, path: /livez }
            timeoutSeconds: 3
          readinessProbe:
            httpGet: { scheme: HTTPS, port: 9464, path: /readyz }
            timeoutSeconds: 3
          # Enough for a state of 100 MiB in a million keys; see "Sizing" in docs/operating/deploying.md.
          # The node's memory alarm compares with the limit.
          resources:
            requests: { cpu: 100m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/raft-tui }
            - { name: pki, mountPath: /etc/raft-tui, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: pki
          secret: { secretName: raft, defaultMode: 288 } # 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
