FROM golang:1.26-trixie
# What `.ci/setup` installs, rustup, and Python for dev/. rust-toolchain.toml picks the Rust version at the first use.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      build-essential ca-certificates curl e2fsprogs git iproute2 jq nftables openssl procps python3 python3-venv rsync rustup util-linux \
 && rm -rf /var/lib/apt/lists/*
