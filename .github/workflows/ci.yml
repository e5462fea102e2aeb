# The same check as on any machine: `.ci/run`, as root.
name: ci
on:
  pull_request:
  push: {branches: [main]}
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}   # the chart and upgrade tests use older commits
      - id: setup
        uses: ./.github/actions/setup
      # Incremental build data would exceed the size limit of the cache.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" CARGO_INCREMENTAL=0 .ci/run
      - if: github.event_name == 'push'
        run: sudo chown -R "$USER" ~/.cache ~/.cargo
      - if: github.event_name == 'push'
        uses: actions/cache/save@v5
        with:
          path: |
            ~/.cache/kvfleet-ci
            ~/.cache/kvfleet-kind
            ~/.cargo/registry
          key: ${{ steps.setup.outputs.cache-key }}
