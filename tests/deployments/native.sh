# shellcheck shell=bash
# A deployment of raft-tui's own nodes, for generated cases. Member N is named nN.
export API_PORT=7101 PEER_PORT=7001

start() {
  local options=()
  [ -n "$(ls "d$1")" ] || options=(--bootstrap)
  spawn "$1" "$1" raft-tui node --id "$1" --data-dir "d$1/data" --listen "10.9.0.$1:7001" --control "10.9.0.$1:7101" --log-file - \
    --peers 1=10.9.0.1:7001,2=10.9.0.2:7001,3=10.9.0.3:7001 --token-file token \
    --tls-ca certs/ca.pem --tls-cert "certs/n$1.pem" --tls-key "certs/n$1.key" "${options[@]}"
}

write() { console submit SET key value; }
is_ready() { console status -o json | jq -e ".nodes[$1 - 1].presence == \"up\""; }
leader() { console status -o json | jq -r '.cluster.leader[1:]'; }

deploy() {
  network
  raft-tui token operator test --file token
  raft-tui certs --out certs --nodes 3
  remember FLAGS '--endpoints 10.9.0.1:7101,10.9.0.2:7101,10.9.0.3:7101 --tls-ca certs/ca.pem --token-file token'
  start 1; start 2; start 3
  wait_for all_ready
}
