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
  local pairs
  mapfile -t pairs < <(grep -v '^#' tests/packages.txt | tr ' ' =)
  install_missing "${pairs[@]}" cc=build-essential git=git setpriv=util-linux python3=python3
  python3 -c 'import ensurepip' 2>/dev/null || install_missing ensurepip=python3-venv
  # tests/servers.sh downloads Debian packages, also on Ubuntu.
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || install_missing debian-keyring=debian-archive-keyring
  tests/servers.sh
}
