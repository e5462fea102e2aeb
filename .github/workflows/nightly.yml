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
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: '"$(dev/tool cargo-deny)" --locked check advisories'

  # This runner cannot start Docker's virtual machine, so the script tests replace Docker and the cluster.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - name: Test the scripts with Apple's bash, make and tools
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" install --quiet "$(grep '^pytest==' tests/requirements.txt)"
          "$RUNNER_TEMP/venv/bin/pytest" -c /dev/null --rootdir . dev/tests/test_macos.py
      - name: Run three members and the plugin, without Homebrew's programs
        run: |
          PATH=$(dirname "$(command -v cargo)"):/usr/bin:/bin
          make demo-local
          make cli
          ~/.cache/kvfleet-kind/cli/kubectl-kv --version

  make:
    strategy:
      fail-fast: false
      matrix:
        target:
          - test-all
          - test-mutations
          - test-disasters
          - test-compat RELEASES=all
          - test-simulation SIZE=full KVFLEET_SCALE=33 CARGO_PROFILE_DEV_OPT_LEVEL=1
          - test-rust faults upgrade test-api SIZE=full OPTIMIZE=yes KVFLEET_ENFORCE_LIMITS=1
          - test-python ARGS=tests/rest/test_hostile.py SIZE=full KVFLEET_ENFORCE_LIMITS=1
          - e2e SUITES='e2e operator_handover' SIZE=full OPTIMIZE=yes KVFLEET_ENFORCE_LIMITS=1
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}   # the chart and upgrade tests use older commits
      - uses: ./.github/actions/setup
      - run: sudo env "HOME=$HOME" "PATH=$PATH" .ci/setup chromium ruby-sidekiq
      # The cached target directory supplies the compiled dependencies.
      - run: sudo env "HOME=$HOME" "PATH=$PATH" CARGO_INCREMENTAL=0 "CARGO_TARGET_DIR=$HOME/.cache/kvfleet-ci/target" make ${{ matrix.target }}
