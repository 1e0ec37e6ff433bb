#!/usr/bin/env python3
"""Check that the crate and the image's build context hold every file that the build reads.

    cargo build && packaging/check_sources.py target/debug/raft-tui.d

Run it in the root of the checkout that was built. It needs the package `docker` for its reader of
.dockerignore, but no Docker engine.
"""

import json
import shlex
import subprocess
import sys
from pathlib import Path

from docker.utils.build import exclude_paths


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], text=True)


def relative(path: str) -> str:
    return str(Path(path).resolve().relative_to(Path.cwd()))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    # Cargo writes a rule for make: the program, and then each file that the compiler read.
    sources = {relative(path) for path in shlex.split(Path(sys.argv[1]).read_text())[1:]}
    if "src/lib.rs" not in sources:
        sys.exit(f"{sys.argv[1]} does not list the sources of the library")
    sources |= {"Cargo.toml", "Cargo.lock"}
    # Cargo refuses a manifest whose benches or tests are missing. Packaging removes those from it.
    package = json.loads(cargo("metadata", "--no-deps", "--format-version=1"))["packages"][0]
    targets = {relative(target["src_path"]) for target in package["targets"]}

    crate = set(cargo("package", "--list", "--allow-dirty").splitlines())
    context = exclude_paths(".", Path(".dockerignore").read_text().splitlines())
    problems = [f"`include` in Cargo.toml lacks {path}" for path in sources - crate]
    problems += [f".dockerignore drops {path}" for path in (sources | targets) - context]
    if problems:
        sys.exit("\n".join(sorted(problems)))
    print(f"the crate and the image's context hold all {len(sources)} files")


if __name__ == "__main__":
    main()
