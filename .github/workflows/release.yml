# Publishes a release when the tag vVERSION is pushed. VERSION must be the workspace version in Cargo.toml.
#
#   images     ghcr.io/OWNER/kvfleet-{operator,node,backup}:VERSION, for amd64 and arm64
#   chart      oci://ghcr.io/OWNER/charts/kvfleet, and a release asset
#   binaries   one release asset for each architecture, and SHA256SUMS
#   cli        one archive of kubectl-kv for each platform, and the krew manifest kv.yaml
#   sbom       one release asset for each binary, and an attestation on each image
#
# The images and the chart are signed with the identity of this file. Users verify its path, so do not rename it.
name: release
on:
  push:
    tags: ['v[0-9]*']
permissions: {}
concurrency:
  group: release-${{ github.ref }}
defaults:
  run: {shell: bash}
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

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: {contents: read}
    outputs:
      version: ${{ steps.names.outputs.version }}
      registry: ${{ steps.names.outputs.registry }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Check the tag
        id: names
        run: |
          version=$(dev/release/version "$GITHUB_REF_NAME")
          printf 'version=%s\nregistry=%s\n' "$version" "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >> "$GITHUB_OUTPUT"
      - name: Package the chart
        env:
          REGISTRY: ${{ steps.names.outputs.registry }}
          SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
        run: dev/release/chart "$REGISTRY" target/dist
      - uses: actions/upload-artifact@v7
        with: {name: asset-chart, path: target/dist, if-no-files-found: error, overwrite: true}

  images:
    needs: [advisories, chart]
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions: {contents: read, packages: write}
    env:
      ENGINE: docker
      # The binaries then depend on the glibc of the builder image, which is older than the runner's.
      BUILD: container
      REGISTRY: ${{ needs.chart.outputs.registry }}
      TAG: ${{ needs.chart.outputs.version }}-${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - name: Build and start the images
        run: |
          dev/images/build
          docker run --rm localhost/kvfleet-operator:dev --version
          docker run --rm localhost/kvfleet-node:dev --version
          docker run --rm localhost/kvfleet-backup:dev --version
      - name: Push the images
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          dev/images/push
      - name: Archive the binaries
        run: dev/release/binaries target/dist
      - uses: actions/upload-artifact@v7
        with: {name: 'asset-${{ matrix.architecture }}', path: target/dist, if-no-files-found: error, overwrite: true}

  cli:
    needs: chart
    strategy:
      matrix:
        include:
          - {platform: linux-amd64, runner: ubuntu-24.04}
          - {platform: linux-arm64, runner: ubuntu-24.04-arm}
          - {platform: darwin-amd64, runner: macos-15-intel}
          - {platform: darwin-arm64, runner: macos-15}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - name: Build with the runner's Rust in Ubuntu 22.04, so that the binary needs at most glibc 2.35
        if: runner.os == 'Linux'
        run: |
          docker run --rm --user "$(id -u):$(id -g)" --env HOME --volume "$HOME:$HOME" --workdir "$PWD" buildpack-deps:jammy \
            "$HOME/.cargo/bin/cargo" build --locked --release -p kvfleet-cli
      - if: runner.os == 'macOS'
        run: cargo build --locked --release -p kvfleet-cli
      - run: dev/release/cli target/release/kubectl-kv target/dist
      - uses: actions/upload-artifact@v7
        with: {name: 'asset-cli-${{ matrix.platform }}', path: target/dist, if-no-files-found: error, overwrite: true}

  sbom:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: dev/release/sbom target/dist
      - uses: actions/upload-artifact@v7
        with: {name: asset-sbom, path: target/dist, if-no-files-found: error, overwrite: true}

  registry:
    needs: [chart, images, cli, sbom]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    # Only this job can sign, and it runs no build script of a dependency.
    permissions: {contents: read, packages: write, id-token: write}
    env:
      REGISTRY: ${{ needs.chart.outputs.registry }}
      VERSION: ${{ needs.chart.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v8
        with: {pattern: 'asset-{chart,sbom}', merge-multiple: true, path: target/dist}
      - uses: mamba-org/setup-micromamba@v3
        with: {init-shell: none}
      - run: dev/tool cosign
      - name: Log in
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
      - name: Publish and sign the multi-architecture images
        run: |
          for image in "$REGISTRY"/kvfleet-{operator,node,backup}:"$VERSION"; do
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
            digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --raw-output .digest)
            dev/release/sign "${image%:*}@$digest" target/dist
          done
      - name: Publish and sign the chart
        run: |
          chart=$(dev/release/push-chart "target/dist/kvfleet-$VERSION.tgz" "$REGISTRY")
          dev/release/sign "$chart" target/dist
      - name: Verify as in docs/getting-started/install.md
        run: |
          cosign=$(dev/tool cosign)
          signer=(--certificate-oidc-issuer https://token.actions.githubusercontent.com
            --certificate-identity "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/.github/workflows/release.yml@refs/tags/v$VERSION")
          "$cosign" verify "${signer[@]}" "$REGISTRY"/{charts/kvfleet,kvfleet-{operator,node,backup}}:"$VERSION"
          "$cosign" verify-attestation "${signer[@]}" --type cyclonedx "$REGISTRY"/kvfleet-{operator,node,backup}:"$VERSION" > /dev/null

  release:
    needs: [chart, registry]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: {contents: write}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v8
        with: {pattern: 'asset-*', merge-multiple: true, path: target/dist}
      - run: dev/release/checksums target/dist
      - run: dev/release/krew "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" target/dist
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ needs.chart.outputs.registry }}
          VERSION: ${{ needs.chart.outputs.version }}
        run: |
          cat > target/notes.md << NOTES
          See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md). To install:

              helm install kvfleet oci://$REGISTRY/charts/kvfleet --version $VERSION --namespace kvfleet-system --create-namespace --wait
              kubectl krew install --manifest-url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME/kv.yaml

          The images and the chart are [signed]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/getting-started/install.md#verify-a-release).
          NOTES
          options=(--verify-tag --title "kvfleet $VERSION" --notes-file target/notes.md)
          if [[ $VERSION = *-* ]]; then options+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${options[@]}" target/dist/*
