name: Set up
description: Go, Python, Node.js, micromamba, disk space, and the cache of crates, tools and build output.
runs:
  using: composite
  steps:
    # The builds need more space than a runner has free.
    - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /opt/ghc
      shell: bash
    - run: rustup toolchain install
      shell: bash
    - uses: actions/setup-go@v6
      with: {go-version: '1.27', cache: false}
    - uses: actions/setup-python@v6
      with: {python-version: '3.15'}
    - uses: actions/setup-node@v6
      with: {node-version: '26'}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    # A cache entry cannot change, so each commit has its own key and starts from the newest entry with the same dependencies.
    - id: cache
      uses: actions/cache/restore@v5
      with:
        path: |
          ~/.cache/kvfleet-ci
          ~/.cache/kvfleet-kind
          ~/.cargo/registry
        key: ci-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}-${{ github.sha }}
        restore-keys: ci-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}-
outputs:
  cache-key:
    description: The key under which to save the cache.
    value: ${{ steps.cache.outputs.cache-primary-key }}
