# Runs drills nightly and uploads the reports. Copy this file to .github/workflows/drills.yml in your repository.
name: drills

on:
  schedule:
    - cron: "17 4 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  drills:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          repository: OWNER/raft-tui # the repository to build raft-tui from
          path: raft-tui
      - run: rustup toolchain install stable --profile minimal
      - run: cargo install --path raft-tui
      # Exits with 0 if every drill held. See docs/guide/drills.md for the other exit codes.
      - run: raft-tui drill run quick --processes --report drills
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: drills
          path: drills
