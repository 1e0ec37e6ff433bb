#!/usr/bin/env bash
# Upgrades a cluster of an earlier release to this checkout, node by node, while clients write.
#
#   tests/upgrade.sh [COMMIT]      default: ea9f5ac8 (release 0.2.0)
#
# The earlier release is built from the git history, into target/releases/.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=${1:-ea9f5ac8}
checkout=$PWD/target/releases/$commit
if [ ! -x "$checkout/target/debug/raft-tui" ]; then
  git rev-parse --quiet --verify "$commit^{commit}" >/dev/null || {
    echo "commit $commit is not in this clone; if the clone is shallow, run: git fetch --unshallow" >&2
    exit 64
  }
  mkdir -p "$checkout"
  git archive "$commit" | tar -x -C "$checkout"
  cargo build --locked --manifest-path "$checkout/Cargo.toml" --target-dir "$checkout/target"
fi
RAFT_TUI_EARLIER=$checkout/target/debug/raft-tui cargo test --locked --test it -- --ignored --nocapture compat::rolling_upgrade
