name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      # The network namespace test needs root, and CI may not skip it.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
