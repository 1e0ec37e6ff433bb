#!/usr/bin/env bash
# Breaks real clusters, and saves their logs with the list of faults in tests/fixtures/logs.
#
# Usage: tests/logs.sh [SERVER[:double|:faults|:later|:history|:INCIDENT]…]    default: every set, one after the other
#   SERVER     a name that tests/servers.sh knows, such as etcd-3.4, vault or nomad-1.7.7; or native, for the debug build
#   :double    injects two faults at a time
#   :faults    damages data and identities, and saves the logs in tests/fixtures/logged-faults
#   :later     the same, each time after a rolling restart and a crash
#   :history   repairs each fault before the next, and saves the logs in tests/fixtures/log-histories
#   :INCIDENT  stages one of the incidents below after a rolling restart, and saves the logs in tests/fixtures/log-incidents
# This needs user namespaces and the packages in tests/packages.txt. A set takes one to ten minutes.
set -euo pipefail
cd "$(dirname "$0")/.."

[ $# -gt 0 ] || set -- etcd-3.{4,5.0,5} vault nomad consul vault-1.19.0 nomad-1.7.7 {etcd-3.5,vault,nomad}:double {etcd-3.5,nomad}:faults \
  etcd-3.5:later {etcd-3.5,nats,vault,nomad,consul}:history \
  etcd-3.5:{unknown-flag,damaged,added-behind-firewall,never-joined,cleared-alarm} \
  nats:{bad-config,port-in-use,wrong-cluster-name,no-metadata-leader} vault:{unreadable-data,sealed,audit-device,relayed-error} \
  nomad:{reloaded,damaged,bad-config-then-port-in-use} consul:{client-restarted,bad-config,unreadable-data} native:killed
for name; do
  server=${name%:*}
  directory=tests/fixtures/logs/native
  programs=target/debug
  if [ "$server" != native ]; then
    version=$(tests/servers.sh "$server" | sed -nE 's/^target[^ ]*: [^0-9]*([0-9]+\.[0-9]+\.[0-9]+).*/\1/p')
    directory=tests/fixtures/logs/${server%%-*}-$version
    programs=target/servers/$server
  fi
  script=logs.sh
  case $name in
    *:double) directory+=-double ;;
    *:faults) script=logged_faults.sh directory=${directory/logs/logged-faults} ;;
    *:later) script=logged_faults.sh directory=${directory/logs/logged-faults}-later ;;
    *:history) script=log_history.sh directory=${directory/logs/log-histories} ;;
    *:*) script=log_incidents.sh directory=${directory/logs/log-incidents}-${name#*:} ;;
  esac
  env -i PATH="$PWD/$programs:$PATH" HOME=/run LANG=C.UTF-8 TZ=UTC \
    unshare -rnmpu --kill-child --mount-proc bash tests/deployments/$script "${server%%-*}" "$PWD/$directory" "${name#*:}"
  echo "$directory"
done
