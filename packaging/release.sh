#!/usr/bin/env bash
# Builds a release for this machine into target/packages: an archive, a .deb on Linux, and checksums.
# On Linux the binary is static, which needs musl-gcc (Debian: musl-tools).
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022

cpu=$(uname -m | sed s/arm64/aarch64/)
if [ "$(uname -s)" = Darwin ]; then
  target=$cpu-apple-darwin
else
  target=$cpu-unknown-linux-musl
  for tool in musl-gcc dpkg-deb; do
    command -v $tool >/dev/null || { echo "$tool is missing: install the packages musl-tools and dpkg" >&2; exit 1; }
  done
  export "CC_${target//-/_}=musl-gcc"
fi
rustup target add "$target"
cargo build --profile dist --locked --target "$target"

program=${CARGO_TARGET_DIR:-target}/$target/dist/raft-tui
out=${CARGO_TARGET_DIR:-target}/packages
version=$("$program" --version | cut -d' ' -f2)
# Debian sorts a pre-release before its release only if a tilde separates the two parts.
debian_version=${version/-/"~"}
name=raft-tui-$version-$target
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The archive has the layout of an installation prefix such as /usr/local.
prefix=$work/$name
mkdir -p "$out" "$prefix"/{bin,share/{man/man1,doc/raft-tui/deploy,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}}
cp "$program" "$prefix/bin/"
"$program" man --out "$prefix/share/man/man1"
gzip -9n "$prefix"/share/man/man1/*
"$program" completions bash >"$prefix/share/bash-completion/completions/raft-tui"
"$program" completions zsh >"$prefix/share/zsh/site-functions/_raft-tui"
"$program" completions fish >"$prefix/share/fish/vendor_completions.d/raft-tui.fish"
cp -R README.md CHANGELOG.md LICENSE-* docs examples/raft-fault "$prefix/share/doc/raft-tui/"
cp deploy/{*.service,kubernetes.yaml,maintenance-pod.yaml} "$prefix/share/doc/raft-tui/deploy/"
chmod -R u=rwX,go=rX "$prefix"
files=("$name.tar.gz")

if [[ $target = *darwin ]]; then
  tar --uid 0 --gid 0 -C "$work" -czf "$out/$name.tar.gz" "$name"
else
  tar --owner 0 --group 0 -C "$work" -czf "$out/$name.tar.gz" "$name"
  deb=$work/deb
  architecture=$(dpkg --print-architecture)
  mkdir -p "$deb"/{DEBIAN,etc/raft-tui,lib/systemd/system}
  mv "$prefix" "$deb/usr"
  mv "$deb"/usr/share/zsh/{site-functions,vendor-completions}
  cp LICENSE-MIT "$deb/usr/share/doc/raft-tui/copyright"
  install -m 644 deploy/*.service "$deb/lib/systemd/system/"
  install -m 755 packaging/{postinst,prerm} "$deb/DEBIAN/"
  cat >"$deb/DEBIAN/control" <<END
Package: raft-tui
Version: $debian_version
Architecture: $architecture
Maintainer: ${MAINTAINER:-raft-tui project}
Installed-Size: $(du -sk "$deb" | cut -f1)
Depends: passwd
Section: admin
Priority: optional
Description: terminal console for Raft clusters
 Watches, explains and tests Raft clusters, and runs Raft nodes of its own.
END
  files+=("raft-tui_${version}_$architecture.deb")
  dpkg-deb --root-owner-group -Zxz --build "$deb" "$out/${files[1]}" >/dev/null
fi

cd "$out"
shasum -a 256 "${files[@]}" | tee "$name.sha256"
