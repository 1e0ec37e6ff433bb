#!/usr/bin/env bash
# Gets etcd and NATS for benches/peers: downloads the packages etcd-server and nats-server of Debian testing and unpacks them into
# a folder. They also run on Debian 12 and 13, whose own NATS is old: 2.9 cannot sync before it acknowledges, and 2.10 syncs each
# message alone, which is many times slower.
# Nothing is installed, no service is started, and apt's settings stay as they are. Removing the folder removes everything.
#
# Usage: benches/peers/fetch.sh [FOLDER]    default: target/systems
set -euo pipefail

folder=${1:-"$(dirname "$0")/../../target/systems"}
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)
# Use private package lists, so that the machine's apt sources do not matter.
apt=$(mktemp -d)
trap 'rm -rf "$apt"' EXIT
mkdir -p "$apt/lists/partial" "$apt/archives/partial"
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
if [ ! -e "$keyring" ]; then
  echo "There is no $keyring, which proves that the packages are Debian's: install debian-archive-keyring." >&2
  exit 1
fi
echo "deb [signed-by=$keyring] http://deb.debian.org/debian testing main" >"$apt/sources.list"
apt_get() {
  apt-get -qq -o Dir::Etc::sourcelist="$apt/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State::lists="$apt/lists" \
    -o Dir::Cache="$apt" -o Dir::Cache::archives="$apt/archives" -o APT::Sandbox::User="$(id -un)" "$@"
}

echo "Downloading etcd-server and nats-server of Debian testing" >&2
apt_get update
(cd "$apt" && apt_get download etcd-server nats-server)
for package in "$apt"/*.deb; do
  dpkg -x "$package" "$folder"
done

# The first line of etcd's output is its version.
echo "Unpacked to $folder:" >&2
"$folder/usr/bin/etcd" --version | sed -n 1p >&2
"$folder/usr/sbin/nats-server" --version >&2
# Print the value to pass to --against.
echo "etcd=$folder/usr/bin/etcd,nats=$folder/usr/sbin/nats-server"
