#!/usr/bin/env bash
# Measures which lines and branches the default, slow and real-time tests run. There is no threshold.
#
# Usage: tests/coverage.sh          it needs `rustup component add llvm-tools`
#
# It prints a row for each file, and writes target/coverage/html/index.html and target/coverage/lcov.info.
# It prints failed tests, but still reports: the counters slow the program, and .ci/run judges the tests.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=$(rustc --print target-libdir)/../bin
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}/coverage
out=$CARGO_TARGET_DIR
rm -rf "$out/counts"
mkdir -p "$out/counts"

# Tests clear the environment of the processes that they start, so the programs themselves name the
# file for their counters. With %c it is mapped into memory, and a killed process counts too.
cc -c -fPIC -x c -o "$out/name_counts.o" - <<END
#include <stdlib.h>
__attribute__((constructor(101))) static void name_counts(void) {
  setenv("LLVM_PROFILE_FILE", "$out/counts/%m%c.profraw", 1);
}
END

# Cargo calls this for our crate alone. Counting branches is an unstable option of the compiler.
cat >"$out/rustc" <<END
#!/usr/bin/env bash
RUSTC_BOOTSTRAP=1 exec "\$@" -C instrument-coverage -Z coverage-options=branch \\
  -C llvm-args=-runtime-counter-relocation -C "link-arg=$out/name_counts.o"
END
chmod +x "$out/rustc"
export RUSTC_WORKSPACE_WRAPPER=$out/rustc

cargo test --no-run --locked --color never 2>&1 | tee "$out/build.log"
mapfile -t programs < <(sed -n 's/^ *Executable [^(]*(\(.*\))$/\1/p' "$out/build.log")

cargo test --locked --lib --test it --no-fail-fast || true
.ci/ignored slow "${programs[@]}" || true
.ci/ignored real-time "${programs[@]}" || true

"$tools/llvm-profdata" merge --sparse --failure-mode=all "$out"/counts/*.profraw -o "$out/merged"
report=("$out/debug/raft-tui" "${programs[@]/#/--object=}" --instr-profile "$out/merged"
  --ignore-filename-regex '/(tests|support|registry|rustlib|rustc)/|/tests\.rs$')
"$tools/llvm-cov" export --format lcov --skip-functions "${report[@]}" >"$out/lcov.info"
"$tools/llvm-cov" show --format html --show-branches count --show-instantiations=false --output-dir "$out/html" "${report[@]}"
"$tools/llvm-cov" report --show-region-summary=false "${report[@]}"
