# shellcheck shell=bash
# Situations in which a call or a step of raft-tui could harm a cluster. Each function fails if it does.

# After `check` and `why` on a healthy cluster with TLS, `logs` finds nothing.
logs_stay_clean() {
  local n
  deploy
  case $ENGINE in nomad | consul) use_role_certificate ;; esac
  wait_for console check --expect 3
  sleep 10
  for n in 1 2 3; do wc -l <"$n.log" >"$n.lines"; done
  for n in 1 2 3 4; do console check --expect 3; sleep 5; done
  console why
  for n in 1 2 3; do tail -n "+$(($(cat "$n.lines") + 1))" "$n.log"; done | cut -c-250
  raft-tui logs 1.log 2.log 3.log -o json | jq -e '.findings | ., length == 0'
}

# The products' own commands issue certificates without the address. The console is given one server, and finds the others.
use_role_certificate() {
  local n
  certificate server ca '1 year' IP:10.9.0.1,IP:127.0.0.1,DNS:server.global.nomad,DNS:server.dc1.consul
  for n in 1 2 3; do stop $n; rejoin $n; wait_for all_ready; done
  remember FLAGS "${FLAGS/,10.9.0.2,10.9.0.3/}"
}

# Vault Proxy retries a status of 400 or more for half a minute.
proxy_passes_every_state() {
  deploy; assign_roles
  printf 'vault { address = "http://10.9.0.%s:8200" }\napi_proxy {}\nlistener "tcp" { address = "10.9.0.9:8200", tls_disable = true }\n' "$F" >proxy.hcl
  spawn proxy 9 vault proxy -config proxy.hcl
  wait_for api 9 sys/seal-status
  remember FLAGS '--endpoints vault://10.9.0.9 --token-file token'
  prints "m$L leads" console check --expect 3
  restart "$F"
  prints 'is sealed' console check --expect 3
  stop "$F"; wipe "$F"; start "$F"
  prints 'not initialized' console check --expect 3
}

# A client agent is not blamed for its frozen servers, although a token is set.
agent_answers_without_servers() {
  local n
  deploy
  echo "node_name = \"agent\", data_dir = \"d4\", bind_addr = \"10.9.0.4\", client_addr = \"0.0.0.0\", disable_update_check = true, retry_join = [$(all_hosts)]" >4.hcl
  spawn 4 4 consul agent -config-file 4.hcl
  wait_for prints 8300 api 4 status/leader
  echo word >token
  remember FLAGS '--endpoints consul://10.9.0.4 --token-file token'
  prints ' leads' console check --expect 3
  for n in 1 2 3; do signal STOP $n; done
  prints 'it is a client agent' console check --expect 3
}

# Member 1 is initialized with a loopback cluster_addr, which is corrected afterwards.
found_at_loopback() {
  network
  start 1; stop 1
  sed -i 's|^cluster_addr.*|cluster_addr = "https://127.0.0.1:8201"|' 1.hcl
  spawn 1 1 vault server -config 1.hcl
  wait_for api 1 sys/seal-status
  initialize 1
  export VAULT_TOKEN
  store before
  restart 1; unseal 1
  wait_for api 1 sys/health
}

vault_founded_at_loopback() {
  found_at_loopback
  start 2; start 3; join 2; join 3
  wait_for all_ready
  ask_for 'wrong address for m1'
  printed remove-peer
  # The others must take over by themselves, while the removed member still runs.
  WAIT_SECONDS=40 wait_for prints '"m[23]"' autopilot 2 .leader
  set_roles "$(autopilot 2 '.leader[1:] | tonumber')"
  api "$L" cubbyhole/key '{"a":1}'
  # An active member that was removed may hang while it shuts down.
  crash 1
  join_as_printed 1
  wait_for console check --expect 3
  has_kept_data
}

only_vault_member_moved() {
  found_at_loopback
  remember FLAGS '--endpoints vault://10.9.0.1'
  ask_for 'If it is the only member'
  stop 1
  peers_json d1/raft/peers.json m1=10.9.0.1:8201
  start 1; unseal 1
  wait_for console check --expect 1
  has 1 before
}

# One moved server joins again once gossip has forgotten it. If all move, they need peers.json.
nomad_servers_moved() {
  deploy; assign_roles
  wait_for store before
  crash "$F"
  on "$F" ip addr flush dev lan
  on "$F" ip addr add "10.9.0.1$F/24" dev lan
  sed -i "/^advertise/s/10.9.0.$F/10.9.0.1$F/g" "$F.hcl"
  spawn "$F" "$F" nomad agent -config "$F.hcl"
  remember FLAGS "${FLAGS/10.9.0.$F/10.9.0.1$F}"
  ask_for 'wait up to five minutes'
  WAIT_SECONDS=300 wait_for console check --expect 3
  move_all 2
  ask_for peers.json
  recover 1 2 3
  has_kept_data
}
