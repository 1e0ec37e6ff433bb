#!/usr/bin/env bash
# Generates the pictures in docs/, from a seeded simulation and the recordings in tests/fixtures/pictures.
# docs/demo.svg needs keys to be pressed: BLESS=1 cargo test --lib first_minute
#
# Usage: tests/pictures.sh [--check | --record [NAME…]]
#   --check    changes nothing, and fails if a picture is out of date
#   --record   first breaks real clusters, to renew the recordings and the sample output in the README and the guides.
#              NAME is demo, etcd, nats or vault. This needs user namespaces, tmux, the packages in tests/packages.txt,
#              and `tests/servers.sh etcd-3.5 nats vault`.
# RAFT_TUI_PROGRAM names the binary. Without it, the script builds one.
set -euo pipefail

program=${RAFT_TUI_PROGRAM:-}
[[ -z $program || $program = /* ]] || program=$PWD/$program
cd "$(dirname "$0")/.."
case ${1:-} in '' | --check | --record) mode=${1:-} ;; *) echo "usage: $0 [--check | --record [NAME…]]" >&2; exit 64 ;; esac
if [ -z "$program" ]; then
  cargo build --bin raft-tui
  program=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/debug/raft-tui
fi

if [ "$mode" = --record ]; then
  shift
  [ $# -gt 0 ] || set -- demo etcd nats vault
  servers=$PWD/target/servers
  for name; do
    echo "recording $name"
    env -i PATH="$servers/etcd-3.5:$servers/nats:$servers/vault:$PATH" HOME=/run LANG=C.UTF-8 \
      unshare -rnmp --kill-child --mount-proc bash tests/deployments/pictures.sh "$program" "$name"
  done
fi

status=0

# picture FILE ARGUMENT…: the environment is empty, so that the user's themes and locale have no effect.
picture() {
  local image
  image=$(env -i HOME=/nonexistent LANG=C.UTF-8 "$program" "${@:2}")
  if [ "$mode" != --check ]; then
    printf '%s\n' "$image" >"$1"
  elif [ "$image" != "$(cat "$1")" ]; then
    echo "$1 is out of date: run tests/pictures.sh" >&2
    status=1
  fi
  echo "$1"
}

picture docs/partition.svg scene animate partition heal --seed 1
picture docs/screen.svg export tests/fixtures/pictures/demo.rtd --svg - --size 120x40
picture docs/etcd.svg export tests/fixtures/pictures/etcd.rtd --svg - --size 120x40
picture docs/vault-sealed.svg export tests/fixtures/pictures/vault.rtd --svg - --size 120x30
exit $status
