#!/usr/bin/env bash
# Upgrades clusters of the last release to this checkout, node by node, while clients write.
# That release is built from the git history, into target/releases/. With --build, that is all.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=54f00ac6 # 0.8.0
checkout=$PWD/target/releases/$commit
if [ ! -x "$checkout/raft-tui" ]; then
  git rev-parse --quiet --verify "$commit^{commit}" >/dev/null || {
    echo "commit $commit is not in this clone; if the clone is shallow, run: git fetch --unshallow" >&2
    exit 64
  }
  mkdir -p "$checkout"
  git archive "$commit" | tar -xm -C "$checkout"
  cargo build --locked --manifest-path "$checkout/Cargo.toml" --target-dir target/releases/build
  cp target/releases/build/debug/raft-tui "$checkout/"
fi
[ "${1:-}" != --build ] || exit 0
RAFT_TUI_EARLIER=$checkout/raft-tui cargo test --profile full --all-features --locked --test it -- \
  --ignored --nocapture --test-threads 1 compat::nightly::
