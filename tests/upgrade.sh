#!/usr/bin/env bash
# Upgrades a cluster of an earlier release to this checkout, node by node, while clients write.
# For 0.5.0 and 0.6.0, it also tests the rollback.
#
#   tests/upgrade.sh [COMMIT]      default: 83a91678 (release 0.7.0)
#
# The earlier release is built from the git history, into target/releases/.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=${1:-83a91678}
checkout=$PWD/target/releases/$commit
if [ ! -x "$checkout/raft-tui" ]; then
  git rev-parse --quiet --verify "$commit^{commit}" >/dev/null || {
    echo "commit $commit is not in this clone; if the clone is shallow, run: git fetch --unshallow" >&2
    exit 64
  }
  mkdir -p "$checkout"
  git archive "$commit" | tar -xm -C "$checkout"
  # The releases share most of their dependencies.
  cargo build --locked --manifest-path "$checkout/Cargo.toml" --target-dir target/releases/build
  cp target/releases/build/debug/raft-tui "$checkout/"
fi
tests=(compat::nightly::rolling_upgrade::)
case $commit in
  49663cdf) tests+=(compat::nightly::rollback::releases_exchange_snapshots) ;;
  7e6cfe02) tests+=(compat::nightly::rollback::node_with_a_snapshot_file) ;;
esac
RAFT_TUI_EARLIER=$checkout/raft-tui cargo test --profile full --all-features --locked --test it -- --ignored --nocapture "${tests[@]}"
