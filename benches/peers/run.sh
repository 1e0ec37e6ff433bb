#!/usr/bin/env bash
# Builds the package of raft-tui and the bench, gets etcd and NATS if they are missing, and compares all three.
#
# Usage: benches/peers/run.sh [OPTIONS]    the options are those of `peers`; see --help
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
systems=$CARGO_TARGET_DIR/systems

"$root/packaging/release.sh" >&2
cargo build --release --locked --manifest-path "$here/Cargo.toml"
if [ ! -x "$systems/usr/bin/etcd" ] || [ ! -x "$systems/usr/sbin/nats-server" ]; then
  "$here/fetch.sh" "$systems" >/dev/null
fi
exec "$CARGO_TARGET_DIR/release/peers" --raft-tui "$CARGO_TARGET_DIR/$(uname -m)-unknown-linux-musl/dist/raft-tui" \
  --against "etcd=$systems/usr/bin/etcd,nats=$systems/usr/sbin/nats-server" "$@"
