#!/usr/bin/env bash
# Installs raft-tui outside the checkout and runs a failover with it.
#   packaging/test.sh packages    what packaging/release.sh built
#   packaging/test.sh sources     the crate from `cargo package`, and the last commit from a git URL
set -euo pipefail
cd "$(dirname "$0")/.."
checkout=$PWD
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

check() {
  cd "$work"
  printf 'wait leader\nsubmit SET city Oslo\ncrash leader\nwait leader\nread city\n' |
    env -i "$work/$1/bin/raft-tui" --processes --nodes 3 --pace real | grep '^= read city.*Oslo'
  echo "$1: ok"
}

# install_from NAME SOURCE…
install_from() {
  # Only the dependencies may be reused. Cargo would take an earlier build of other sources for this one.
  cargo clean --quiet --package raft-tui
  cargo install --debug --quiet --root "$work/$1" "${@:2}"
}

case ${1:-} in
packages)
  packages=$CARGO_TARGET_DIR/packages
  (cd "$packages" && shasum -a 256 -c "raft-tui-$version"-*.sha256)
  mkdir "$work/archive"
  tar -xzf "$packages/raft-tui-$version"-*.tar.gz --strip-components 1 -C "$work/archive"
  test -s "$work/archive/share/man/man1/raft-tui-node.1.gz"
  bash -n "$work/archive/share/bash-completion/completions/raft-tui"
  check archive
  if [ "$(uname -s)" = Linux ]; then
    if readelf -d "$work/archive/bin/raft-tui" | grep NEEDED; then exit 1; fi
    dpkg-deb -x "$packages/raft-tui_$version"_*.deb "$work/deb"
    test -s "$work/deb/lib/systemd/system/raft-tui-recorder.service"
    check deb/usr
  fi
  ;;
sources)
  cargo package --locked --no-verify --quiet
  tar -xzf "$CARGO_TARGET_DIR/package/raft-tui-$version.crate" -C "$work"
  test ! -e "$work/raft-tui-$version/tests"
  export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/install
  install_from crate --path "$work/raft-tui-$version"
  install_from git --git "file://$checkout" raft-tui
  check crate
  check git
  ;;
*)
  echo "usage: $0 packages|sources" >&2
  exit 64
  ;;
esac
