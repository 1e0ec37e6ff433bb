#!/usr/bin/env bash
# Times each command that a user waits for, beside the vendor's tool and beside an older build, and prints a table.
#
# Usage: [ROUNDS=N] [KEYS=N] benches/commands.sh PROGRAM [BASELINE [SETUP…]]
#   The setups are files, native, etcd, k3s, nats, vault, nomad and consul, and native-faults, etcd-faults and tls-faults,
#   in which a follower is frozen and then dead. In large, there are 25 nodes, and in streams, 1,000 streams of NATS.
#   For no baseline, pass -.
#
# In each of the ROUNDS (5), the programs take turns. A cell is the median wall time, or `failed`. A command that
# takes over 3 s runs once, and the baseline is stopped after 30 s. All setups take about 25 minutes. A large store has KEYS (300,000) keys.
# It needs root, the packages in tests/packages.txt, and `tests/servers.sh etcd-3.5 nats vault nomad consul`.
set -eo pipefail
[ $# -gt 0 ] || { echo "usage: $0 PROGRAM [BASELINE [SETUP…]]" >&2; exit 64; }

if [ -z "${SETUP:-}" ]; then
  root=$(realpath "$(dirname "$0")/..")
  setups=("${@:3}")
  [ $# -gt 2 ] || setups=(files native etcd k3s nats vault nomad consul {native,etcd,tls}-faults large streams)
  baseline=-
  [ "${2:--}" = - ] || baseline=$(realpath "$2")
  servers=$(printf '%s:' "$root"/target/servers/{etcd-3.5,nats,vault,nomad,consul})
  printf '%s\n' '| on | job | raft-tui | baseline | vendor |' '| --- | --- | --- | --- | --- |'
  for setup in "${setups[@]}"; do
    env -i PATH="$servers/usr/sbin:/usr/bin" HOME=/run TMPDIR=/run LANG=C.UTF-8 TERM=xterm SETUP="$setup" \
      TABLES="$root/tests/deployments" ROUNDS="${ROUNDS:-5}" KEYS="${KEYS:-300000}" \
      unshare -nmp --kill-child --mount-proc bash "$0" "$(realpath "$1")" "$baseline"
  done
  exit
fi

# From here on, one setup runs in namespaces of its own.
program=$1 baseline=$2
mount -t tmpfs tmpfs /run
cd /run
mkdir bin
ln -s "$program" bin/raft-tui
export PATH=/run/bin:$PATH ENGINE=$SETUP DEPLOYMENT=default
case $SETUP in
  files | large) ENGINE=native ;;
  streams) ENGINE=nats ;;
  native-faults | etcd-faults) ENGINE=${SETUP%-faults} ;;
  tls-faults) ENGINE=etcd DEPLOYMENT=kubeadm ;;
  k3s) export ENGINE=etcd EXTRA='--election-timeout 5000 --heartbeat-interval 500' ;;
esac
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

# time_once COMMAND: prints its microseconds. BEFORE runs first, and what the command leaves running ends afterwards.
time_once() (
  eval "${BEFORE:-}" >/dev/null 2>&1 || true
  began=${EPOCHREALTIME/./}
  # A health check exits with 1 if it has a warning.
  eval "$1" >out 2>>errors </dev/null || [[ $? = @("${ALSO_FINE:-0}"|124) ]] || { echo failed; exit; }
  echo $((${EPOCHREALTIME/./} - began))
  wait
)

median() {
  sort -n "$1" | awk '/failed/ { failed = 1 } { us[NR] = $1 }
    END { ms = us[int((NR + 1) / 2)] / 1000
          if (failed) print "failed"; else if (!NR) print ""; else if (ms < 1000) printf "%.0f ms", ms; else printf "%.1f s", ms / 1000 }'
}

# compare JOB COMMAND [VENDOR'S COMMAND]: in COMMAND, `ours` runs raft-tui.
compare() {
  local commands=("OURS=$program; $2" "OURS=$baseline; $2" "${3:-}") turn
  [ "$baseline" != - ] || commands[1]=
  for turn in 0 1 2; do : >"times$turn"; done
  for _ in $(seq "$ROUNDS"); do
    for turn in 0 1 2; do
      if [ -n "${commands[turn]}" ] && awk '$1 > 3000000 { exit 1 }' "times$turn"; then time_once "${commands[turn]}" >>"times$turn"; fi
    done
  done
  echo "| $SETUP | $1 | $(median times0) | $(median times1) | $(median times2) |"
}

ours() {
  # Only a baseline gets a limit, because `timeout` costs a millisecond.
  if [ "$OURS" = "$program" ]; then "$OURS" "$@"; else timeout 30 "$OURS" "$@"; fi
}

# attached SUBCOMMAND…
attached() {
  local flags
  read -ra flags <<<"$FLAGS"
  ours "$@" "${flags[@]}"
}

# Ends when `status` has printed its table on a terminal.
first_table() { grep -qm 1 '^NODE' < <(script -qfc "stty cols 100 rows 30; $OURS status $FLAGS" /dev/null); }

writes() { seq -f '{"op":1,"f":"set","k":"user/%08g","a":"'"$(printf '%0100d' 0)"'"}' "$1"; }

# repeated_writes COUNT KEYS
repeated_writes() { seq "$1" | awk -v keys="$2" '{ printf "{\"op\":1,\"f\":\"set\",\"k\":\"user/%d\",\"a\":\"%d\"}\n", $1 % keys, $1 }'; }

# gate VOTERS
gate() {
  compare forecast 'attached forecast crash leader'
  compare 'wait healthy' "attached ctl wait healthy $1"
}

# observing LIST HEALTH: the arguments are the vendor's commands.
observing() {
  compare 'member list' 'attached member list' "$1"
  compare 'status, its table' first_table "$2"
  ALSO_FINE=1 compare check 'attached check --expect 3'
  ALSO_FINE=1 compare why 'attached why'
  gate 3
}

# elections COUNT: writes the logs of three etcd members that elect a leader every 20 s.
elections() {
  mkdir "$1"
  seq 2 $(($1 + 1)) | jq -r '. as $term | ["a", "b", "c"] | map(. * 16) | .[$term % 3] as $new | .[($term - 1) % 3] as $old
    | .[] as $id | ([0, "raft.node: \($id) lost leader \($old) at term \($term - 1)"],
      [1, "\($id) became \(if $id == $new then "leader" else "follower" end) at term \($term)"],
      [1, "raft.node: \($id) elected leader \($new) at term \($term)"])
    | "\($id[:1]) " + ({level: "info", ts: (1767225600 + 20 * $term + .[0] | todate), logger: "raft", msg: .[1]} | tojson)' |
    awk -v directory="$1" '{ print substr($0, 3) >(directory "/" $1 ".log") }'
}

files() {
  local count
  for count in 300 3000; do
    elections $count
    raft-tui logs $count --save $count.rtd >/dev/null
    compare "logs, $count elections" "ours logs $count" "grep -r 'became leader' $count"
    compare "replay, $count elections" "ours replay $count.rtd --plain"
    compare "export as a page, $count elections" "ours export $count.rtd --html page.html"
    compare "export as a cast, $count elections" "ours export $count.rtd --cast film.cast"
  done
  { echo wait leader; seq -f 'submit SET key%g value' 30000; } | raft-tui --plain --pace real --memory --nodes 3 --trace trace.jsonl >/dev/null 2>&1
  compare "trace check, $(du -m trace.jsonl | cut -f1) MiB" 'ours trace check trace.jsonl'
  BEFORE='rm trace.rtd' compare 'replay of that trace' 'ours replay --trace trace.jsonl --save trace.rtd'
  compare 'a simulated drill' 'ours drill run kill-leader --simulated --seed 7'
  printf '%s\n' '[drill]' 'name = "crashes"' 'hypothesis = "writes resume"' 'time_box = "14m"' '[load]' 'clients = 1' 'rate = 5' >crashes.toml
  for _ in {1..30}; do printf '%s\n' '[[step]]' 'fault = "crash leader"' 'ttl = "5s"' 'expect = ["writes > 0"]'; done >>crashes.toml
  raft-tui drill run crashes.toml --simulated --seed 1 --report crashes >/dev/null 2>&1 || true
  compare 'export as a page, a drill with 30 crashes' 'ours export crashes/crashes.rtd --html page.html'
}

native() {
  local line keys
  observing
  for line in 'wait leader' status why; do
    seq 100 | sed "s/.*/$line/" >lines
    compare "100 lines of $line" 'attached ctl --script lines'
  done
  writes 1 >one
  writes "$KEYS" >many
  compare 'read' 'attached read key'
  compare "the library's client, one write" 'attached client <one'
  compare "the library's client, $KEYS writes" 'attached client <many'
  for keys in 1 10 10000; do
    repeated_writes 10000 $keys >repeated
    compare "the same, 10,000 writes in order on $keys keys" 'attached client <repeated'
  done
  compare 'the same, 10,000 writes in any order' 'attached client --unordered <repeated'
  BEFORE='rm backup' compare "snapshot save, $KEYS keys" 'attached snapshot save backup'
  compare "read LIST --all, $KEYS keys" 'attached read LIST user/ --all'
}

etcd_jobs() {
  local vendor='etcdctl --endpoints 10.9.0.1:2379,10.9.0.2:2379,10.9.0.3:2379' armed='--access operator --arm timing' keys
  observing "$vendor member list" "$vendor endpoint status"
  echo 'read key' >lines
  compare 'read' 'attached read key --access operator' "$vendor get key"
  compare 'ctl with a read' "attached ctl --script lines $armed" "$vendor get key"
  BEFORE="$vendor move-leader $(member_id 1); sleep 1" compare transfer "attached ctl transfer m2 $armed" "$vendor move-leader $(member_id 2)"
  for keys in 1 "$KEYS"; do
    writes "$keys" | console client --access operator >/dev/null
    BEFORE='rm backup' compare "snapshot save, $keys keys" "attached snapshot save backup $armed" "${vendor%%,*} snapshot save backup"
    compare "snapshot inspect, $keys keys" 'ours snapshot inspect backup' 'etcdutl snapshot status backup'
    [ "$SETUP" = etcd ] || break
  done
}

# Times the commands that need no follower, with one that is healthy, frozen and dead.
without_a_follower() {
  local vendor=(etcdctl --endpoints "10.9.0.1:2379,10.9.0.2:2379,10.9.0.3:2379") access='--access operator' state
  if [ "$SETUP" = tls-faults ]; then
    vendor+=(--cacert ca.crt --cert client.crt --key client.key)
    FLAGS='--endpoints etcd+tls://10.9.0.1,10.9.0.2,10.9.0.3 --tls-ca ca.crt --tls-cert client.crt --tls-key client.key'
  fi
  [ "$ENGINE" = etcd ] || { vendor=(); access=; }
  OURS=$program eval "attached submit SET key value $access" >/dev/null
  for state in healthy frozen dead; do
    case $state in frozen) signal STOP "$F"; sleep 2 ;; dead) disown -a; crash "$F" ;; esac
    compare "member list, $state" 'attached member list' "${vendor:+${vendor[*]} member list}"
    compare "read, $state" "attached read key $access" "${vendor:+${vendor[*]} get key}"
    compare "submit, $state" "attached submit SET key value $access" "${vendor:+${vendor[*]} put key value}"
  done
}

large() {
  ip link set lo up
  FLAGS=$(echo wait leader | raft-tui --plain --nodes 25 --processes --keep --data-dir large --pace real 2>&1 |
    sed -n 's/.*raft-tui attach /--endpoints /p')
  ALSO_FINE=1 compare check 'attached check --expect 25'
  gate 25
}

streams() {
  # shellcheck disable=SC2016 # the subject begins with a dollar sign
  wait_for request "$L" '$JS.API.STREAM.CREATE.S%n' '{"name":"S%n","num_replicas":3}' 1000
  WAIT_SECONDS=40 wait_for console check --expect 3
  compare check 'attached check --expect 3'
  gate 3
}

case $SETUP in files | large) "$SETUP"; exit ;; esac
{ deploy; assign_roles; wait_for write; } >setup.log 2>&1 || { tail setup.log >&2; exit 1; }
export VAULT_ADDR=http://10.9.0.$L:8200 NOMAD_ADDR=http://10.9.0.1:4646
if [[ $SETUP = *-faults ]]; then without_a_follower; exit; fi
if [ "$SETUP" = streams ]; then streams; exit; fi
case $ENGINE in
  native) native ;;
  etcd) etcd_jobs ;;
  nats) observing "curl -sf 10.9.0.$L:8222/jsz" "curl -sf 10.9.0.$L:8222/raftz" ;;
  vault) observing 'vault operator raft list-peers' 'vault operator raft autopilot state' ;;
  nomad) observing 'nomad operator raft list-peers' 'nomad operator autopilot health' ;;
  consul) observing 'consul operator raft list-peers' 'consul members' ;;
esac
