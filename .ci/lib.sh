# shellcheck shell=bash
# Shared by the scripts in this directory: settings, timed steps and the installation of tools.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# CI=true makes tests fail where they would otherwise be skipped.
export CI=true INSTA_UPDATE=no CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}

# step NAME COMMAND…: runs the command and prints how long it took.
step() {
  local name=$1 started=$SECONDS
  shift
  printf '\n== %s\n' "$name"
  "$@"
  printf '== took %4d s: %s\n' $((SECONDS - started)) "$name" | tee -a "${STEP_TIMES:-/dev/null}"
}

# install_missing PROGRAM=PACKAGE…: installs the Debian packages of the programs that are not on the PATH.
install_missing() {
  local pair packages=() sudo=()
  for pair in "$@"; do
    command -v "${pair%=*}" >/dev/null || packages+=("${pair#*=}")
  done
  [ ${#packages[@]} -gt 0 ] || return 0
  [ "$(id -u)" = 0 ] || sudo=(sudo)
  "${sudo[@]}" apt-get update -qq
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
}

install_test_tools() {
  install_missing strace=strace ip=iproute2 chromium=chromium curl=curl etcdctl=etcd-client nft=nftables openssl=openssl jq=jq socat=socat
  tests/servers.sh
}

# one_test NAME [ARGUMENT…]: runs one test by its full name. Unlike cargo, it fails if no test has that name.
one_test() {
  cargo test --all-features --locked --test it -- --include-ignored --nocapture --exact "$1" |
    tee >(cat >&2) | grep -E '^test result: ok\. 1 passed' >/dev/null
}

# simulated_drills PROGRAM SEED…: runs every drill in virtual time, and prints the score of each seed.
simulated_drills() {
  local program=$1 seed
  shift
  for seed in "$@"; do
    "$program" drill run resilience --simulated --seed "$seed" 2>/dev/null | tail -n 1
  done
}
