#!/usr/bin/env bash
# The full test run: the default tests with more seeds, the slow tests, and those that need other programs.
#
# Usage: tests/full.sh [FILTER…]    arguments go to the test harness; --ignored leaves out the default tests
#
# It fetches etcd and NATS into target/servers and installs nothing. A test that lacks a program or a
# privilege is listed as skipped at the end, or fails if CI is set.
set -euo pipefail
cd "$(dirname "$0")/.."

tests/servers.sh || echo "Could not fetch the servers. The tests will look for etcd and nats-server on the PATH." >&2

log=$(mktemp)
trap 'rm -f "$log"' EXIT
export FULL_TESTS=1
# docs/internals/testing.md says which tests belong in modules with these names.
arguments=(--skip ::nightly:: --skip ::helpers:: "$@")
[[ " $* " = *" --ignored "* ]] || arguments+=(--include-ignored)
status=0
cargo test --profile full --all-features --locked -- "${arguments[@]}" 2>&1 | tee "$log" || status=$?

if skipped=$(grep -o 'SKIPPED .*' "$log"); then
  printf 'These tests are counted as passed, but did not run:\n%s\n' "$skipped"
elif [ $status = 0 ] && ! grep -q '^test result: ok. [1-9]' "$log"; then
  echo "No test ran: nothing matches '$*', or only .ci/nightly runs it." >&2
  status=1
fi
exit $status
