# shellcheck shell=bash
# One row of tests/drills.sh, which runs this in private namespaces, as: drills.sh PROGRAM ROW DIRECTORY
#
# The console runs on host 5, and the independent client on host 9.
set -eo pipefail
root=$PWD kept=$3
IFS=/ read -r ENGINE fault disturbance phase <<<"$2"
# shellcheck source=tests/deployments/ssh.sh
. tests/deployments/ssh.sh
export TMPDIR=/run TABLES=$root/tests/deployments ENGINE DEPLOYMENT=production RAFT_TUI_CONFIG=/run/contexts.toml
case $ENGINE in etcd | nats) DEPLOYMENT=default ;; esac
export -p >environment
install "$TABLES/systemctl.sh" /usr/local/sbin/systemctl
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"
# shellcheck source=tests/deployments/faults.sh
. "$TABLES/faults.sh"
trap 'cp -r drill.log clients-write.log report "$kept" 2>/dev/null || true' EXIT

armed=(--context "$ENGINE" --access chaos --arm 'game day' --yes --report report)
fail() { echo "$*" >&2; exit 1; }

# Every engine's context is made from the example for Vault.
write_context() {
  local curl='curl -sSf -m 0.3 -o /dev/null' connection request
  cp "$root"/examples/vault-drill/* .
  sed -i "s/10\.0\.0\./10.9.0./g; s/^vault-/m/; s/vault/$ENGINE/g; s/:8200//g" contexts.toml
  case $ENGINE in
    vault)
      echo "$KEY" >unseal-keys
      api 1 auth/token/create '{"policies":["default"]}' | jq -r .auth.client_token >app-token
      return ;;
    etcd) connection='key_prefix = "/drills/"' request="$curl -d '{\"key\":\"YQ==\"}' \$host:2379/v3/kv/put" ;;
    nats) connection='group = "ORDERS"' request="timeout 0.3 bash $TABLES/nats_publish.sh \$host" ;;
    *)
      connection='tls_cert = "client.crt"\ntls_key = "client.key"'
      request="$curl --cacert ca.crt --cert client.crt --key client.key -H 'X-$ENGINE-Token: $ROOT_TOKEN' -X PUT -d '{\"Name\":\"a\"}'"
      request+=" https://\$host:$API_PORT/v1/$([ "$ENGINE" = nomad ] && echo namespace || echo kv)/a" ;;
  esac
  [ "$DEPLOYMENT" = production ] || sed -i 's/+tls//; /^tls_ca/d; /^token_file/d' contexts.toml
  # An isolated NATS leader logs the independent client's writes. Afterwards it may discard only one a second,
  # and so miss the drill's limit for catching up. The fault therefore cuts that client off too.
  [ "$ENGINE" != nats ] || sed -i 's/"nft-drop", "/&10.9.0.9,/' contexts.toml
  [ "$ENGINE" != nomad ] || sed -i -E 's/^(m[123])/"\1.global"/' contexts.toml
  sed -i "/^endpoints/ { s/10\.9\.0\.[123]/&:$API_PORT/g; s|\$|\n$connection| }" contexts.toml
  printf '%s\n' '#!/bin/sh' "exec ssh \$1 sudo raft-fault undo systemd-crash $ENGINE" >start-and-unseal
  printf '%s\n' '#!/bin/sh' '[ ! -e broken ] || exit 1' "for host; do $request && exit; done" >write-secret
}

write_drill() {
  local conditions='' ttl=15s
  [ "$ENGINE" != etcd ] || conditions='"failed_writes == 0 always", "p99 < 500ms always", "outage < 2s"' ttl=10s
  cat >drill.toml <<END
baseline.for = "6s"
drill = { name = "row", hypothesis = "a follower may fail", cluster = "$ENGINE" }
probe.app = { run = "./write-secret 10.9.0.$L 10.9.0.$bystander 10.9.0.$target", every = "100ms" }
[[step]]
note = "the fault"
fault = "$1 follower"
ttl = "$ttl"
expect = ["leaders == 1 always", "probe app == ok within 1s", $conditions]
after = ["in_sync == all for 5s"]
END
}

# Restores all members from the backup that was taken before the drill.
restore_all() {
  local n
  for n in 1 2 3; do signal KILL $n || true; done
  grep -o 'drill-row-.*' watcher.log >lost-writes
  for n in 1 2 3; do wait_for not signal 0 $n; restore $n old.db '' "$@"; done
  start 1; start 2; start 3
}

# Changes the hooks, for the disturbances that are there from the start.
spoil_hooks() {
  case $disturbance in
    hook-misses) sed -i 's/^run  = .*/run = ["sh", "-c", "echo ready; cat"]/' contexts.toml ;;
    hook-swapped) sed -i "/^m$target/ s/10.9.0.$target/10.9.0.$bystander/" contexts.toml ;;
    # The hook reports success, but never ends its fault.
    hook-keeps) sed -i 's/^    undo() .*/undo() { :; }/; s/timeout [^;]*;//' /usr/local/sbin/raft-fault ;;
    stays-sealed) sed -i '/^while/,$d' start-and-unseal ;;
  esac
}

# The sleeps are the lengths of the disturbances.
disturb() {
  case $disturbance in
    console-stops) signal STOP drill; sleep 4; signal CONT drill ;;
    console-stutters) signal STOP drill; sleep 0.7; signal CONT drill ;;
    console-interrupted) signal TERM drill ;;
    console-killed) signal KILL drill ;;
    network-blinks) drop 5 meta l4proto tcp; sleep 5; on 5 nft flush ruleset ;;
    network-fails) on 5 ip link set lan down ;;
    leader-hidden) drop 5 ip saddr "10.9.0.$L" ;;
    ssh-refused) drop "$target" tcp dport 22 reject with tcp reset '#' ;;
    hook-dies) kill "$(pgrep -P "$(cat drill.pid)" -x ssh)" ;;
    application-fails) touch broken; wait_for grep -q undoing drill.log; rm broken ;;
    target-dies) crash "$target" ;;
    target-restarts) crash "$target" || true; start_again "$target" ;;
    bystander-dies) crash "$bystander" ;;
    bystander-restarts) crash "$bystander"; start_again "$bystander" ;;
    bystander-freezes) signal STOP "$bystander"; sleep 8; signal CONT "$bystander" ;;
    data-restored) restore_all ;;
    data-replaced) restore_all --initial-cluster-token another ;;
  esac
}
start_again() { start "$1"; [ "$ENGINE" != vault ] || unseal "$1"; }

# Prints the time and the highest term, again and again.
log_terms() {
  while sleep 0.5; do
    echo "$EPOCHREALTIME $(grep -ohE 'became [a-z]+ at term [0-9]+' [123].log | cut -d' ' -f5 | sort -n | tail -n 1)"
  done >terms.log
}

# Prints the time of each change to a host's packet filter.
log_filter() { on "$1" nft monitor tables | while read -r change _; do echo "$EPOCHREALTIME $change"; done >"filter-$1.log"; }

run_disturbed() {
  write_drill "$fault"
  spoil_hooks
  if [ "$ENGINE" = etcd ]; then
    ctl "$L" snapshot save old.db
    spawn watcher 9 etcdctl --endpoints "10.9.0.$L:2379" watch --prefix /drills/
  fi
  spawn drill 5 raft-tui drill run drill.toml "${armed[@]}"
  case $phase in
    before) wait_for grep -q 'probe app is ok' drill.log ;;
    during) wait_for grep -q ' the fault: ' drill.log ;;
    after) wait_for grep -q healed: drill.log ;;
  esac
  sleep 2
  disturb
  wait "$(cat drill.pid)" || true
}

# expect CODE PATTERN ARGUMENT…: runs `raft-tui drill`.
expect() {
  local code=0
  on 5 raft-tui drill "${@:3}" >output 2>&1 || code=$?
  cat output >>drill.log
  if [ $code != "$1" ] || ! grep -qE -- "$2" output; then fail "drill ${*:3}: exit $code, expected $1 and '$2'"; fi
}

dry_run() {
  expect 0 'ok +probe secrets' run hooks --context "$ENGINE" --dry-run
  [ ! -e systemctl.log ] || fail "a hook ran without being armed"
  expect 0 "ok +.undo. on m3" run hooks "${armed[@]}" --dry-run
  [ "$(cut -d' ' -f2- systemctl.log | sort -u | xargs)" = "kill --signal=CONT $ENGINE start --no-block $ENGINE" ] || fail "a fault was injected"
  [ ! -e report ] || fail "a dry run wrote a report"

  write_drill pause
  sed -i 's/systemd-pause/systemd-puase/' contexts.toml
  expect 7 'FAILED .*unknown kind' run drill.toml "${armed[@]}" --dry-run
  expect 7 'WARNING: .*drill undo' run drill.toml "${armed[@]}"
  sed -i 's/puase/pause/' contexts.toml
  on 5 env -u RAFT_TUI_CONFIG sh -c "$(grep -om 1 "RAFT_TUI_CONFIG=[^\`]*" output)"

  expect 0 ': 2 held, 0 broke, 0 not run' run drill.toml drill.toml "${armed[@]}"
  sha256sum report/{drill.*,junit.xml,row.rtd,row.2.rtd} | cut -d' ' -f1 >sums
  cp report/drill.json held.json
  crash "$target"
  expect 77 "undo. on m$target was not tried" run kill-leader "${armed[@]}" --dry-run
  not signal 0 "$target" || fail "a dry run started a stopped member"
  expect 77 "m$target .*fix that first" run drill.toml "${armed[@]}"

  # The refused run has a report too. It moves the earlier files aside, and loses none.
  sha256sum report/* | cut -d' ' -f1 >sums-now
  not grep -vxFf sums-now sums || fail "an earlier report was lost"

  # The independent client is compared with the drills that ran.
  mv held.json report/drill.json
}

{
  deploy
  assign_roles
  wait_for write
  start_sshd 1 2 3
  write_context
  target=$(on 5 raft-tui drill run kill-follower --context "$ENGINE" --dry-run | sed -n 's/^  crash m\(.\).*/\1/p')
  bystander=$((6 - L - target))
  CLIENT_TIMEOUT=0.4 clients write 1 2 3
  [ "$ENGINE" != etcd ] || background log_terms
  for n in 1 2 3; do background log_filter $n; done
  case $fault in
    suite) expect 0 ': 5 held, 0 broke, 0 not run' run hooks "${armed[@]}" ;;
    dry-run) dry_run ;;
    *) run_disturbed ;;
  esac
} >&2
python3 "$TABLES/drill_claims.py" "${disturbance:-none}" "$phase" "$target" "$bystander"
