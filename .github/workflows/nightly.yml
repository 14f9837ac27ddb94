name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        # The simulator prints each failing seed, which `just sim-replay` repeats.
        step: [simulator, upgrade]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the last release from the history.
          fetch-depth: 0
      - run: rustup default 1.100 && rustup component add clippy
      - run: bash .ci/run ${{ matrix.step }}
