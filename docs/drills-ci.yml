# Runs drills once a day, and keeps the reports: copy it to .github/workflows/drills.yml of your repository.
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
      - uses: actions/checkout@v4
        with:
          repository: OWNER/raft-tui # where you get the program from
          path: raft-tui
      - run: cargo install --path raft-tui --locked
      # Exit code 0: all held. Others are in docs/guide/drills.md.
      - run: raft-tui drill run quick --processes --report drills
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: drills
          path: drills
