# shellcheck shell=bash
# Takes one real cluster through a rolling restart and one incident, and saves its logs with what was done to each member.
# tests/logs.sh runs this in private namespaces, as: log_incidents.sh ENGINE DIRECTORY INCIDENT
set -e
directory=$2
export TMPDIR=/run TABLES=$PWD/tests/deployments ENGINE=$1 DEPLOYMENT=exposed
hostname lab
mount -t tmpfs tmpfs /run
cd /run
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

# note STATE MEMBER…: records the state that these members are about to enter, and how long their logs are.
note() {
  local n
  for n in "${@:2}"; do
    touch "$n.log"
    echo "{\"at\": $EPOCHREALTIME, \"member\": $n, \"state\": \"$1\", \"lines\": $(wc -l <"$n.log")}" >>changes
  done
}

# cause MEMBER TEXT: records a fragment of the line that says what is wrong at the end.
cause() {
  wait_for grep -qF -e "$2" "$1.log"
  jq -cn --argjson member "$1" --arg text "$2" '{$member, $text}' >cause
}

shut_down() { note stopped "$1"; stop "$1"; }
bring_back() { note starting "$1"; rejoin "$1"; wait_for all_ready; note healthy "$1"; }

# fail_to_start MEMBER COMMAND…: runs the command four times, as a service manager would.
fail_to_start() {
  for _ in 1 2 3 4; do
    sleep 5
    note failing "$1"
    "${@:2}"
    wait_for not signal 0 "$1"
  done
}

# launch MEMBER [WRAPPER…]: starts a member with its last settings, and does not wait for it.
launch() {
  local command
  case $ENGINE in
    nats) command=(nats-server -c "$1.conf") ;;
    vault) command=(vault server -config "$1.hcl") ;;
    nomad) command=(nomad agent -config "$1.hcl") ;;
    consul) command=(consul agent -config-file "$1.hcl") ;;
  esac
  spawn "$1" "$1" "${@:2}" "${command[@]}"
}

# occupy MEMBER PORT
occupy() { spawn squatter "$1" socat "TCP-LISTEN:$2,fork,reuseaddr" /dev/null; }

# damage FILE: overwrites both of a Bolt file's first pages.
damage() { head -c 8192 /dev/zero | tr '\0' x | dd of="$1" conv=notrunc status=none; }

# Root may open any file, unless it gives up these capabilities.
launch_unprivileged() { launch "$1" setpriv --bounding-set -dac_override,-dac_read_search; }

# add_again MEMBER: removes an etcd member, empties its data directory, and adds it.
add_again() {
  local id
  id=$(member_id "$1")
  note removed "$1"
  wait_for ctl "$L" member remove "$id"
  wait_for not signal 0 "$1"
  wipe "$1"
  wait_for ctl "$L" member add "m$1" --peer-urls "$(peer_url "$1")"
}

etcd_unknown_flag() {
  shut_down "$F"
  fail_to_start "$F" start "$F" --experimental-peer-checks=true
  cause "$F" 'flag provided but not defined'
}

etcd_damaged() {
  note killed "$F"; crash "$F"
  damage "d$F/member/snap/db"
  fail_to_start "$F" start "$F"
  cause "$F" 'invalid database'
}

etcd_added_behind_firewall() {
  add_again "$F"
  on "$F" nft "add table ip faults; add chain ip faults output { type filter hook output priority 0; }
    add rule ip faults output tcp dport $PEER_PORT reject with tcp reset"
  fail_to_start "$F" start "$F" --initial-cluster-state existing
  cause "$F" 'cannot fetch cluster info'
}

# With the old token, etcd 3.5 would take its old ID, learn that it was removed, and exit.
etcd_never_joined() {
  add_again "$F"
  sleep 5
  note unjoined "$F"; start "$F" --initial-cluster-state new --initial-cluster-token other
  sleep 30
  cause "$F" 'cluster ID mismatch'
}

compact() { ctl "$L" compact --physical "$(ctl "$L" get key -w json | jq .header.revision)"; }

etcd_cleared_alarm() {
  local n
  note faulty 1 2 3; fill_quota
  sleep 10
  note recovering 1 2 3
  compact
  for n in 1 2 3; do ctl $n defrag; done
  ctl "$L" alarm disarm
  wait_for write
  note healthy 1 2 3
  # Routine compactions show that the logs go on.
  for _ in 1 2 3; do sleep 25; write; compact; done
}

nats_bad_config() {
  shut_down "$F"
  echo 'max_payloads: 2MB' >>"$F.conf"
  fail_to_start "$F" launch "$F"
  cause "$F" 'unknown field "max_payloads"'
}

nats_port_in_use() {
  shut_down "$F"
  occupy "$F" "$API_PORT"
  fail_to_start "$F" launch "$F"
  cause "$F" 'address already in use'
}

nats_wrong_cluster_name() {
  shut_down "$F"
  sed -i 's/name: lab/name: other/' "$F.conf"
  note unjoined "$F"; launch "$F"
  sleep 40
  cause "$F" 'cluster name'
}

nats_no_metadata_leader() {
  local n
  stop load
  # A replicated stream would add warnings. Without one, the fault is only logged at the level INF.
  api STREAM.DELETE.ORDERS
  for n in "$F" "$G"; do
    shut_down "$n"
    sed -i '/^jetstream/d' "$n.conf"
    note faulty "$n"; launch "$n"
    sleep 3
  done
  note faulty "$L"
  sleep 65
  cause "$L" 'no metadata leader'
}

vault_unreadable_data() {
  shut_down "$F"
  chmod 0 "d$F/vault.db"
  fail_to_start "$F" launch_unprivileged "$F"
  cause "$F" 'permission denied'
}

vault_sealed() {
  local n
  for n in "$F" "$G" "$L"; do shut_down "$n"; done
  for n in 1 2 3; do note unjoined $n; start $n; done
  sleep 25
}

vault_audit_device() {
  spawn collector 9 socat -u TCP-LISTEN:9090,reuseaddr /dev/null
  wait_for api "$L" sys/audit/socket '{"type":"socket","options":{"address":"10.9.0.9:9090"}}'
  sleep 3
  note faulty "$L"; crash collector
  sleep 35
  cause "$L" 'failed to audit'
}

# Vault issues tokens of another service, which then cannot delete them.
vault_relayed_error() {
  cat >service.py <<'END'
from http.server import BaseHTTPRequestHandler, HTTPServer
class Service(BaseHTTPRequestHandler):
    def reply(self, status, body):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)
    def do_PUT(self): self.reply(200, b'{"AccessorID": "a", "SecretID": "s"}')
    def do_DELETE(self): self.reply(500, b"write /srv/tokens/data.db: no space left on device")
HTTPServer(("10.9.0.9", 8500), Service).serve_forever()
END
  spawn service 9 python3 service.py
  api "$L" sys/mounts/tokens '{"type":"consul"}'
  api "$L" tokens/config/access '{"address":"10.9.0.9:8500","token":"t"}'
  api "$L" tokens/roles/app '{"consul_policies":["app"],"ttl":"2s"}'
  note relaying "$L"
  for _ in 1 2 3 4 5 6; do wait_for api "$L" tokens/creds/app; sleep 5; done
  cause "$L" 'failed to revoke lease'
}

nomad_reloaded() {
  local n
  for n in 1 2 3; do sleep 8; note healthy $n; signal HUP $n; done
  sleep 5
  all_ready
}

nomad_damaged() {
  note killed "$F"; crash "$F"
  damage "d$F/server/raft/raft.db"
  fail_to_start "$F" launch "$F"
  cause "$F" 'invalid database'
}

nomad_bad_config_then_port_in_use() {
  shut_down "$F"
  echo 'log_levels = "INFO"' >>"$F.hcl"
  fail_to_start "$F" launch "$F"
  sed -i '$d' "$F.hcl"
  occupy "$F" "$PEER_PORT"
  fail_to_start "$F" launch "$F"
  cause "$F" 'address already in use'
}

start_client() {
  spawn client 4 consul agent -node web1 -data-dir d4 -bind 10.9.0.4 -retry-join 10.9.0.1 -hcl 'disable_update_check = true'
  wait_for api 4 kv/key value
  sleep 3
}

consul_client_restarted() {
  sleep 10
  start_client
  end INT client
  start_client
  sleep 10
}

consul_bad_config() {
  shut_down "$F"
  echo 'retry_joins = ["10.9.0.1"]' >>"$F.hcl"
  fail_to_start "$F" launch "$F"
  cause "$F" 'invalid config key retry_joins'
}

consul_unreadable_data() {
  shut_down "$F"
  chmod 0 "d$F/raft/raft.db"
  fail_to_start "$F" launch_unprivileged "$F"
  cause "$F" 'permission denied'
}

native_killed() {
  note killed "$F"; crash "$F"
  sleep 40
  cause "$L" "lost contact with n$F"
}

live_through() {
  local n
  [ "$1" != cleared-alarm ] || remember EXTRA '--quota-backend-bytes 4000000'
  note starting 1 2 3; deploy; note healthy 1 2 3
  keep_running write
  sleep 3
  assign_roles
  for n in "$F" "$G" "$L"; do shut_down "$n"; wait_for write; bring_back "$n"; done
  sleep 15
  assign_roles
  "${ENGINE}_${1//-/_}"
}

echo null >cause
live_through "$3" >incident.log
umask 022
mkdir -p "$directory"
for n in 1 2 3; do signal STOP $n 2>/dev/null || true; done
for n in 1 2 3; do gzip -9n <$n.log >"$directory/n$n.log.gz"; done
[ ! -e client.log ] || gzip -9n <client.log >"$directory/client.log.gz"
{ echo "{\"cause\": $(cat cause), \"changes\": ["; sed 's/^/ /; $!s/$/,/' changes; echo ']}'; } >"$directory/truth.json"
