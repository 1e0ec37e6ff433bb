# shellcheck shell=bash
# Breaks one real cluster and saves its logs. tests/logs.sh runs this in private namespaces, as: logs.sh ENGINE DIRECTORY
set -e
directory=$2
export TMPDIR=/run TABLES=$PWD/tests/deployments ENGINE=$1 DEPLOYMENT=exposed
hostname lab
mount -t tmpfs tmpfs /run
cd /run
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

# How long a fault lasts after the election, or without one, and the pause between faults, in seconds.
# Vault and Consul have election timeouts of 5 to 10 s, the others of 1 to 2 s.
case $ENGINE in vault | consul) linger=5 harmless=15 ;; *) linger=3 harmless=6 ;; esac

leads() {
  case $ENGINE in
    etcd) prints '^etcd_server_is_leader 1' on "$1" curl -sm 2 127.0.0.1:2379/metrics ;;
    vault) prints '"is_self":true' api "$1" sys/leader ;;
    *) prints "^\"10.9.0.$1:" api "$1" 'status/leader?stale' ;;
  esac
}
is_replaced() { leads "$F" || leads "$G"; }
deafen() { drop "$1" ip saddr 10.9.0.1-10.9.0.3; }

# One command cuts both directions, so that the member is never just deaf.
isolate() {
  on "$1" nft 'add table ip faults
    add chain ip faults input { type filter hook input priority 0; }; add rule ip faults input iifname lan drop
    add chain ip faults output { type filter hook output priority 0; }; add rule ip faults output oifname lan drop'
}

inject() {
  case $1 in
    kill) crash "$L" ;;
    term) signal TERM "$L" ;;
    pause) signal STOP "$L" ;;
    isolate) isolate "$L" ;;
    isolate-follower) isolate "$F" ;;
    deaf) deafen "$L" ;;
    disk) delay_syncs "$L" 3s ;;
    disk-follower) delay_syncs "$F" 1200ms; wait_for prints 'slow fdatasync|sync duration of' tail -n 20 "$F.log" ;;
    transfer) ctl "$L" move-leader "$(member_id "$F")" ;;
  esac
}

repair() {
  case $1 in
    kill | term) wait_for not signal 0 "$L"; rejoin "$L" ;;
    pause) signal CONT "$L" ;;
    isolate* | deaf) heal ;;
    disk) crash "disk$L" ;;
    disk-follower) crash "disk$F" ;;
  esac
}

# incident KIND[+KIND]: injects the faults, repairs them, and adds a line to the file `truth`.
incident() {
  local kind kinds member=$L began=$EPOCHREALTIME
  IFS=+ read -ra kinds <<<"$1"
  echo "$ENGINE: $1" >&2
  for kind in "${kinds[@]}"; do inject "$kind"; done
  if [[ $1 = *-follower ]]; then member=$F; sleep $harmless; else wait_for is_replaced; sleep $linger; fi
  local repaired=$EPOCHREALTIME
  for kind in "${kinds[@]}"; do repair "$kind"; done
  wait_for all_ready
  sleep $((2 * linger))
  assign_roles
  echo "{\"t\": $began, \"k\": \"$1\", \"n\": $member, \"repaired\": $repaired, \"leader\": $L}" >>truth
}

case $ENGINE:$directory in
  etcd:*-double) incidents=(disk-follower+kill disk+isolate isolate+pause isolate+kill disk-follower+pause isolate+term) ;;
  *-double) incidents=(isolate+pause isolate+kill isolate+term) ;;
  etcd:*) incidents=(kill pause isolate term isolate-follower deaf disk transfer disk-follower) ;;
  *) incidents=(kill pause isolate term isolate-follower) ;;
esac

deploy >deploy.log
keep_running write
sleep $linger
assign_roles
for name in "${incidents[@]}"; do incident "$name" >>incidents.log; done

for n in 1 2 3; do signal STOP $n; done
umask 022
mkdir -p "$directory"
for n in 1 2 3; do gzip -9n <$n.log >"$directory/n$n.log.gz"; done
sed '1s/^/[/; 1!s/^/ /; $!s/$/,/; $s/$/]/' truth >"$directory/truth.json"
