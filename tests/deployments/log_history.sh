# shellcheck shell=bash
# Takes one real cluster through maintenance, faults and repairs, and saves its logs with their length at each stage.
# tests/logs.sh runs this in private namespaces, as: log_history.sh ENGINE DIRECTORY
set -e
directory=$2
export TMPDIR=/run TABLES=$PWD/tests/deployments ENGINE=$1 DEPLOYMENT=exposed
hostname lab
mount -t tmpfs tmpfs /run
cd /run
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"

# stage NAME [MEMBERS]: lets the servers react, and adds a line to the file `stages`.
stage() {
  local began=$EPOCHSECONDS
  sleep 25
  echo "{\"name\": \"$1\", \"members\": [${2:-}], \"began\": $began, \"lines\": [$(wc -l <1.log), $(wc -l <2.log), $(wc -l <3.log)]}" >>stages
}

recovered() { wait_for all_ready; stage "$@"; assign_roles; }

live_through() {
  # A person starts the members one after the other.
  eval "at_once_$(declare -f start)"
  start() { sleep 6; at_once_start "$@"; }
  deploy
  keep_running write
  recovered started
  rolling_restart; recovered restarted

  crash "$F"; stage follower-killed "$F"
  rejoin "$F"; recovered follower-back "$F"
  crash "$L"; stage leader-killed "$L"
  rejoin "$L"; recovered leader-back "$L"
  drop "$F" iifname lan; sleep 15; stage follower-isolated "$F"
  heal; recovered link-back "$F"

  crash "$L" "$G"; stage majority-killed "$L, $G"
  start "$L"; start "$G"
  if [ "$ENGINE" = vault ]; then unseal "$L"; unseal "$G"; fi
  recovered majority-back "$L, $G"

  stop "$F"; stage follower-stopped "$F"
  if [ "$ENGINE" = vault ]; then start "$F"; stage follower-sealed "$F"; fi
}

live_through >history.log
umask 022
mkdir -p "$directory"
for n in 1 2 3; do gzip -9n <$n.log >"$directory/n$n.log.gz"; done
sed '1s/^/[/; 1!s/^/ /; $!s/$/,/; $s/$/]/' stages >"$directory/stages.json"
