# The checks that are too long for every commit.
name: nightly
on:
  schedule: [{cron: '17 2 * * *'}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: '"$(dev/tool cargo-deny)" --locked check advisories'

  make:
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-mutations, test-simulation SEEDS=2000 CARGO_PROFILE_DEV_OPT_LEVEL=1, test-nodes, test-upgrade-cluster, test-lost-cluster,
          bench NAME=limits, bench NAME=limits-cluster, lint-openapi]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}   # the chart and upgrade tests use older commits
      - uses: ./.github/actions/setup
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/setup chromium ruby-sidekiq
      # The cached target directory supplies the compiled dependencies.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" CARGO_INCREMENTAL=0 "CARGO_TARGET_DIR=$HOME/.cache/kvfleet-ci/target" make ${{ matrix.target }}
