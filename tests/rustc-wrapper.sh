#!/usr/bin/env bash
# A RUSTC_WORKSPACE_WRAPPER that compiles test code without optimization. Cargo's profiles cannot tell the tests from the library,
# and optimizing them costs more time than it saves.
for argument in "$@"; do
  if [ "$argument" = --test ]; then exec "$@" -C opt-level=0; fi
done
exec "$@"
