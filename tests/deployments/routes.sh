# shellcheck shell=bash
# One scenario of tests/routes.sh, which runs this in private namespaces, as: routes.sh PROGRAM SCENARIO
#
# Host 5 is a laptop. It can neither reach the members nor resolve their names. Host 9 runs sshd and Kubernetes.
set -eo pipefail
root=$PWD scenario=$2
# shellcheck source=tests/deployments/ssh.sh
. tests/deployments/ssh.sh
export TMPDIR=/run TABLES=$root/tests/deployments ENGINE=etcd DEPLOYMENT=production
case $scenario in nats | vault) ENGINE=$scenario DEPLOYMENT=default ;; esac
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

domain=members.lab.svc.cluster.local
tls=(--tls-ca /run/ca.crt --tls-cert /run/root.crt --tls-key /run/root.key)
kube=(--kube lab/app=members)
socks=(--proxy socks5://127.0.0.1:1080)

fail() { echo "$*" >&2; exit 1; }
laptop() { on 5 "$@"; }

isolate_laptop() {
  drop 5 ip saddr 10.9.0.1-10.9.0.4
  mkdir -p /etc/netns/h5
  echo "127.0.0.1 localhost $HOSTNAME" | tee /etc/netns/h5/hosts >/etc/hosts
  printf "10.9.0.%s m%s.$domain\n" 1 1 2 2 3 3 >>/etc/hosts
  sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
}

# As in a StatefulSet, each member advertises a name that resolves only inside the cluster.
start_pod() { start "$1" --advertise-client-urls "https://m$1.$domain:2379"; }

deploy_etcd() {
  local n
  network 100
  isolate_laptop
  remember PEER_CA ca
  certificate root ca
  for n in 1 2 3; do
    certificate "server$n" ca '1 year' "DNS:m$n.$domain,IP:10.9.0.$n,IP:127.0.0.1"
    certificate "peer$n" ca
    "${1:-start_pod}" "$n"
  done
  wait_for all_ready
  assign_roles
}

start_tunnel() {
  spawn tunnel 5 ssh -N -D 1080 10.9.0.9
  wait_for prints 127.0.0.1:1080 laptop ss -ltn
}

start_kubernetes() {
  local n
  certificate kube kube-ca '1 year' IP:10.9.0.9
  openssl pkey -in kube.key -pubout -out kube.pub
  echo secret,admin,1,system:masters >tokens.csv
  spawn store 9 etcd --data-dir d9/store --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
  spawn kubelet 9 python3 "$TABLES/kubelet.py" kube.crt kube.key "$(command -v kubectl)"
  spawn apiserver 9 kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.9.0.9 --advertise-address 10.9.0.9 \
    --tls-cert-file kube.crt --tls-private-key-file kube.key --token-auth-file tokens.csv --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file kube.pub --service-account-signing-key-file kube.key --service-account-issuer https://10.9.0.9 \
    --disable-admission-plugins ServiceAccount
  kubectl config set-cluster lab --server https://10.9.0.9:6443 --certificate-authority kube-ca.crt
  kubectl config set-credentials admin --token secret
  kubectl config set-context lab --cluster lab --user admin
  kubectl config use-context lab
  wait_for kubectl create namespace lab
  kubectl create --validate=false -f - <<<'{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker"}, "status": {
    "addresses": [{"type": "InternalIP", "address": "10.9.0.9"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}}}'
  for n in 1 2 3; do
    kubectl -n lab run "m$n" --image "$ENGINE" --labels app=members \
      --overrides '{"spec": {"nodeName": "worker", "hostname": "m'$n'", "subdomain": "members"}}'
    kubectl -n lab patch pod "m$n" --subresource status -p '{"status": {"phase": "Running", "podIP": "10.9.0.'$n'"}}'
  done
} >/dev/null

# via ROUTE SUBCOMMAND…: one address, or none, must be enough to find all members.
via() {
  case $1 in
    direct) raft-tui "${@:2}" "${tls[@]}" --endpoints "etcd+tls://m$L.$domain" ;;
    socks) laptop raft-tui "${@:2}" "${tls[@]}" --endpoints "etcd+tls://m$L.$domain" "${socks[@]}" ;;
    kube) laptop raft-tui "${@:2}" "${tls[@]}" --endpoints etcd+tls:// "${kube[@]}" ;;
  esac
}

# has_verdict ROUTE 'EXIT MEMBER…': compares the exit code of `check`, and the members that `why` names.
has_verdict() {
  local found
  via "$1" check --expect 3 -o json >"$1.check" &
  via "$1" why -o json >"$1.why"
  wait $!
  found=$(jq -rs '[.[0].exit] + ([.[1].missing[].node] | unique) | join(" ")' "$1.check" "$1.why")
  echo "$1: $found: $(jq -r .text "$1.why")"
  [ "$found" = "$2" ]
}

# agree SITUATION EXIT MEMBER…: once the direct verdict is right, each route has one attempt.
agree() {
  local expected route
  expected=$(printf '%s\n' "${@:2}" | sort | xargs)
  wait_for has_verdict direct "$expected"
  echo "$1: $expected"
  for route in socks kube; do has_verdict $route "$expected" || fail "$(cat $route.check)"; done
}

faults() {
  deploy_etcd; start_sshd 9; start_tunnel; start_kubernetes
  prints ^UNKNOWN laptop raft-tui check --expect 3 "${tls[@]}" --endpoints etcd+tls://10.9.0.1 --timeout 1s || fail "the laptop is not isolated"
  agree healthy 0
  drop "$F" ip saddr "10.9.0.$L"
  agree "one-way cut" 1 "m$F"
  heal; wait_for all_ready
  crash "$F"
  agree "dead follower" 1 "m$F"
  crash "$G"
  agree "lost majority" 2 "m$F" "m$G"
}

# status_is LOG PATTERN: checks the last status line of `watch -o jsonl`, as in "3 of 3 up, writes idle: FINDINGS".
status_is() {
  local summary='"\(.cluster.up) of \(.cluster.members) up, writes \(.cluster.verdict): \(.findings)"'
  grep '"e":"status"' "$1" | tail -n 1 | jq -r "$summary" | tee /dev/stderr | grep -E "$2"
}

# is_unknown ROUTE PATTERN
is_unknown() {
  local began=$SECONDS status=0
  via "$1" check --expect 3 --timeout 5s | tee unknown || status=$?
  [ $status = 3 ] && grep -qE "^UNKNOWN.*$2" unknown && [ $((SECONDS - began)) -lt 20 ]
}

breaks() {
  deploy_etcd; start_sshd 9; start_tunnel; start_kubernetes
  laptop raft-tui context set lab "${tls[@]}" --endpoints "etcd+tls://m1.$domain" "${socks[@]}"
  laptop raft-tui context set pods "${tls[@]}" --endpoints etcd+tls:// "${kube[@]}"
  spawn socks 5 raft-tui watch -o jsonl --context lab
  spawn pods 5 raft-tui watch -o jsonl --context pods
  wait_for status_is socks.log '3 of 3'; wait_for status_is pods.log '3 of 3'

  crash tunnel kubelet
  wait_for status_is socks.log 'unknown.*proxy'; wait_for status_is pods.log 'unknown.*kubectl'
  is_unknown socks proxy; is_unknown kube kubectl
  start_tunnel
  spawn kubelet 9 python3 "$TABLES/kubelet.py" kube.crt kube.key "$(command -v kubectl)"
  wait_for status_is socks.log '3 of 3.*writes (idle|ok)'; wait_for status_is pods.log '3 of 3.*writes (idle|ok)'
  not grep -E 'no leader|stalled|"up":[012]|not respond' socks.log pods.log || fail "a broken route was blamed on the cluster"

  pgrep -x kubectl >/dev/null || fail "no kubectl is running"
  crash pods
  wait_for not pgrep -x kubectl

  signal STOP store
  is_unknown kube ssh
  wait_for not pgrep -x kubectl
}

restarts() {
  local began
  deploy >/dev/null; isolate_laptop; start_kubernetes; assign_roles
  laptop raft-tui check --expect 3 --endpoints "$ENGINE://" "${kube[@]}"
  spawn pods 5 raft-tui watch -o jsonl --endpoints "$ENGINE://" "${kube[@]}"
  wait_for status_is pods.log '3 of 3'
  crash "$F"
  wait_for status_is pods.log '2 of 3'; wait_for grep "m$F is unreachable.*refused" pods.log
  rejoin "$F"
  began=$SECONDS
  wait_for status_is pods.log '3 of 3'
  echo "m$F was shown again $((SECONDS - began)) s after it was ready"
}

hooks() {
  deploy_etcd start; start_sshd 1 2 3
  # No systemd runs here, so the guide's `systemd-crash etcd` becomes a script.
  cat >service <<END
#!/bin/bash
cd /run; export PATH=$PATH TABLES=$TABLES ENGINE=etcd DEPLOYMENT=$DEPLOYMENT; . $TABLES/lib.sh
if [ "\$1" = stop ]; then crash "\${2#m}"; else signal 0 "\${2#m}" || { set -m; start "\${2#m}"; }; fi
END
  chmod +x service
  mkdir -p .config/raft-tui
  sed -n '/^# contexts.toml/,/^`/p' "$root/docs/guide/drills.md" |
    sed '$d; s/10\.0\.0/10.9.0/g; s/cp-/m/; s|etcd://|etcd+tls://|; s|"systemd-crash", "etcd"|"script", "/run/service", "{name}"|' >.config/raft-tui/contexts.toml
  raft-tui drill run kill-leader --context staging "${tls[@]}" --access chaos --arm 'game day' --yes
  wait_for all_ready

  install -D ca.crt /etc/kubernetes/pki/etcd/ca.crt
  cp root.crt /etc/kubernetes/pki/etcd/healthcheck-client.crt
  cp root.key /etc/kubernetes/pki/etcd/healthcheck-client.key
  tmux -u -S terminal new-session -d -x 120 -y 40 ssh -t 10.9.0.1 sudo raft-tui attach --preset kubeadm
  wait_for prints '3 of 3 up' tmux -S terminal capture-pane -p
}

case $scenario in
  faults) faults ;;
  breaks) breaks ;;
  nats | vault) restarts ;;
  hooks) hooks ;;
  *) fail "there is no scenario named $scenario" ;;
esac
