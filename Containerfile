# The operator, node and backup images. `make images` builds all three; with a container engine alone (Docker with BuildKit, or podman 4.3):
#
#   docker build --file Containerfile --target operator --tag localhost/kvfleet-operator:dev .
#   docker build --file Containerfile --target node --tag localhost/kvfleet-node:dev .
#   docker build --file Containerfile --target backup --tag localhost/kvfleet-backup:dev .

# A glibc-based image with cargo, a C compiler, bash and unzip. The default has the Rust version of rust-toolchain.toml.
# With --platform for another architecture, the build cross-compiles, and the image also needs rustup and apt.
ARG BUILDER=docker.io/library/rust:1.100.1-bookworm

FROM --platform=$BUILDPLATFORM ${BUILDER} AS build
ARG TARGETARCH
# The cross-compiler has its own layer, so that a change of the sources does not install it again.
COPY dev/images/cross /cross
RUN bash /cross "$TARGETARCH" true
# The releases before 0.3.0 have no backup image.
ARG IMAGES="operator node backup"
# Empty for the test images of earlier releases, which get no licence texts.
ARG LICENSES=/licenses
WORKDIR /src
COPY . .
# Cargo detects changes by modification time, and all checkouts on a host share the cache. `touch` prevents it from reusing workspace
# crates that were compiled from other sources. Dependencies are still reused.
RUN --mount=type=cache,id=kvfleet-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=kvfleet-target,target=/cache \
    bash /cross "$TARGETARCH" bash -ec ' \
    find . -type f -exec touch {} +; \
    for name in $IMAGES; do cargo build --release --locked --target-dir /cache -p "kvfleet-$name"; done; \
    if [ -n "$LICENSES" ]; then bash dev/release/licenses "$LICENSES" $(printf "kvfleet-%s " $IMAGES); fi; \
    built=/cache/$CARGO_BUILD_TARGET/release; \
    bash dev/images/stage operator "$built/kvfleet-operator" /image "$LICENSES"; \
    bash dev/images/stage node "$built/kvnode" /image "$LICENSES"; \
    case $IMAGES in *backup*) bash dev/images/stage backup "$built/kvbackup" /image "$LICENSES" ;; esac'

# When dev/images/build compiles on the host, it uses the stages below without `--from=build /image/`.
FROM scratch AS operator
COPY --from=build /image/operator/root /
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/kvfleet-operator"]

FROM scratch AS node
COPY --from=build /image/node/root /
# A volume mounted here inherits this owner, so the node can write to it.
COPY --chown=65532:65532 --from=build /image/node/data /var/lib/kvnode
USER 65532:65532
EXPOSE 8080 8081 9090 9443 7400
ENTRYPOINT ["/usr/local/bin/kvnode"]

FROM scratch AS backup
COPY --from=build /image/backup/root /
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/kvbackup"]
