#!/usr/bin/env bash
# Stands in for systemctl on a member's host, as far as raft-fault uses it.
set -eo pipefail
cd /run
# shellcheck source=/dev/null
. ./environment
# shellcheck source=tests/deployments/lib.sh
. "$TABLES/lib.sh"
member=$(ip netns identify | tr -d h)
echo "$member $*" >>systemctl.log
[ "${*: -1}" = "$ENGINE" ] || { echo "Unit ${*: -1}.service not found." >&2; exit 5; }
exec 9>"systemctl$member.lock"
flock 9
case $1 in
  kill) signal "${2#--signal=}" "$member" ;;
  stop) wait_for not signal 0 "$member" ;;
  start) signal 0 "$member" 2>/dev/null || start "$member" 9>&- ;;
esac
