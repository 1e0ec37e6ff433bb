#!/usr/bin/env bash
# The full test run: the default tests with more seeds, the slow tests, and those that need other programs.
#
# Usage: tests/full.sh [FILTER…]    arguments go to the test harness; --ignored leaves out the default tests
#
# It fetches etcd and NATS into target/servers and installs nothing. A test that lacks a program or a
# privilege is listed as skipped at the end, or fails if CI is set.
set -euo pipefail
cd "$(dirname "$0")/.."

excluded=(
  # .ci/nightly runs these, which take minutes or need large downloads.
  --skip compat::rolling_upgrade
  --skip engines::deployments::live::all_rows
  --skip engines::etcd_local::etcd_drill_with_disabled_injector
  --skip engines::hooks::no_op_hook
  --skip engines::hooks::shipped_drills
  --skip engines::own_clients
  --skip engines::read_only_servers
  --skip processes::incidents
  --skip processes::injectors::disabled_injector_makes_process_drill_inconclusive
  --skip processes::monitoring::prometheus_raises
  # Other tests start these in a child process.
  --skip engine::native::tests::replay::replay_with_mutant_enabled_stops_at_time_of_safety_violation
  --skip session::tests::safety::enabled_mutant_violates_a_safety_rule
  # A maintenance tool, not a test.
  --skip find_a_seed_for_each_rare_situation
)

tests/servers.sh || echo "Could not fetch the servers. The tests will look for etcd and nats-server on the PATH." >&2

log=$(mktemp)
trap 'rm -f "$log"' EXIT
export FULL_TESTS=1
arguments=("${excluded[@]}" "$@")
if [[ " $* " = *" --ignored "* ]]; then
  # Optimizing the test code pays off only in the complete run.
  export RUSTC_WORKSPACE_WRAPPER=$PWD/tests/rustc-wrapper.sh
else
  arguments+=(--include-ignored)
fi
status=0
cargo test --profile full --all-features --locked -- "${arguments[@]}" 2>&1 | tee "$log" || status=$?

if skipped=$(grep -o 'SKIPPED .*' "$log"); then
  printf 'These tests are counted as passed, but did not run:\n%s\n' "$skipped"
elif [ $status = 0 ] && ! grep -q '^test result: ok. [1-9]' "$log"; then
  echo "No test ran: nothing matches '$*', or only .ci/nightly runs it." >&2
  status=1
fi
exit $status
