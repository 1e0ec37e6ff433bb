# shellcheck shell=bash
# Causes faults that need no election, and saves the logs of each as a support bundle.
# tests/logs.sh runs this in private namespaces, as: logged_faults.sh ENGINE PREFIX
set -e
prefix=$2
export TMPDIR=/run TABLES=$PWD/tests/deployments ENGINE=$1 DEPLOYMENT=exposed
hostname lab
mount -t tmpfs tmpfs /run
cd /run
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"
# shellcheck source=tests/deployments/faults.sh
. "$TABLES/faults.sh"

# Saves the logs, and starts a new cluster without any.
save() {
  for n in 1 2 3; do signal STOP $n || true; done
  umask 022
  mkdir -p "${prefix%/*}"
  tar czf "$prefix-$1.tar.gz" --transform 's/^/n/' [123].log
  rm [123].log
  found_again || true # some members are down already
  [ "$1" = forced ] || earlier_events
}

earlier_events() {
  [[ $prefix = *-later ]] || return 0
  assign_roles; rolling_restart; sleep 15
  assign_roles; crash "$L"; sleep 10; rejoin "$L"; sleep 40
}

lead_on_1() { assign_roles; [ "$L" = 1 ] || ctl "$L" move-leader "$(member_id 1)"; assign_roles; }

etcd_faults() {
  remember EXTRA '--quota-backend-bytes 4000000'
  deploy
  earlier_events
  lead_on_1
  crash 3
  for _ in 1 2 3; do wipe 3; start 3 --initial-cluster-state existing; wait_for not signal 0 3; done
  save wiped

  assign_roles; fill_quota
  save quota

  lead_on_1; ctl 1 snapshot save backup.db
  stop 2; restore 2 backup.db '' --initial-cluster-token other; start 2
  wait_for grep -q 'ID mismatch' 1.log; wait_for grep -q 'ID mismatch' 2.log
  save other-token

  crash 1 2 3
  for n in 1 2 3; do restore $n backup.db; start $n; done
  wait_for write
  save restored

  crash 1 2 3; start 1 --force-new-cluster; wait_for write
  save forced
}

nomad_faults() {
  remember EXTRA 'log_json = true'
  deploy
  assign_roles; crash "$L"; wait_for prints "entering leader" cat "$F.log" "$G.log"; start "$L"; wait_for all_ready
  found_again
  save rebuilt
}

"${ENGINE}_faults" >faults.log
