name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the rolling upgrade builds an earlier release
      # The network namespace test needs root, and CI may not skip it.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/nightly
