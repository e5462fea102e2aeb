FROM python:3.15-trixie
COPY --from=golang:1.27-trixie /usr/local/go /usr/local/go
ENV PATH=/usr/local/go/bin:$PATH
# What `.ci/setup` installs, and rustup. rust-toolchain.toml picks the Rust version at the first use.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      build-essential ca-certificates curl e2fsprogs git iproute2 jq nftables openssl procps python3 python3-venv rsync rustup util-linux \
 && rm -rf /var/lib/apt/lists/*
