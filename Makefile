# Every target that needs a cluster works on the kind cluster $(CLUSTER). CONTRIBUTING.md says how long each takes.
#   CLUSTER=name    another cluster than kvfleet        WORKERS=3      three worker nodes (cluster-up)
#   KUBECONFIG=f    the cluster that load, install and uninstall act on: f's current context
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

CLUSTER ?= kvfleet
KIND_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kvfleet-kind
export CLUSTER KIND_CACHE
# Tests and the demo use this file alone, whatever KUBECONFIG says: they never touch the user's current context.
OWN_KUBECONFIG := $(KIND_CACHE)/$(CLUSTER).kubeconfig
CARGO_DENY := 0.20.2
# Built quickly rather than to be quick: it runs for a second.
INSTALL := env -u CARGO_TARGET_DIR CARGO_PROFILE_RELEASE_LTO=false CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 CARGO_PROFILE_RELEASE_OPT_LEVEL=1 cargo install --quiet --locked

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-14s %s\n", $$1, $$2}' Makefile

.PHONY: build run member images
build: ## compile everything (dev profile)
	cargo build --locked --workspace --all-targets
run: ## one node on this machine, with a demo tenant; prints a curl line to paste
	cargo run --locked --quiet -p kvfleet-node --bin kvnode -- --dev
member: ## one node that keeps its data in kvnode-dev (DATA=dir: elsewhere; FLAGS='--listen=…': settings, docs/node-flags.md)
	cargo run --locked --quiet -p kvfleet-node --bin kvnode -- --name=dev --data-dir=$(or $(DATA),kvnode-dev) $(FLAGS)
images: ## release images localhost/kvfleet-operator:dev and localhost/kvfleet-node:dev, each under 25 MiB
	@dev/images/build

.PHONY: cluster-up cluster-down load install uninstall
cluster-up: ## a kind cluster, Ready (with Docker as usual; without it, built from source: about 10 min the first time)
	@dev/cluster/up
cluster-down: ## remove the kind cluster
	@dev/cluster/down
load: ## put both images on the kind cluster of $KUBECONFIG
	@dev/cluster/load
install: ## put the chart on the cluster of $KUBECONFIG, and wait until the operator is available
	@dev/cluster/install
uninstall: ## take the chart off the cluster of $KUBECONFIG; CRDs and data stay
	@dev/cluster/uninstall

.PHONY: demo
demo: ## cluster, images, chart, examples/quickstart.yaml, a put and a get: everything from nothing
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install
	@KUBECONFIG=$(OWN_KUBECONFIG) dev/demo

timed = set -e; for step in $(1); do from=$$SECONDS; $(MAKE) $$step; echo "== $$step: $$((SECONDS - from)) s"; done

# The operator's `tests/` need an API server and fail without one, so they are left to `integration`; nothing else needs more than loopback.
.PHONY: test unit fuzz integration faults upgrade e2e
test: ## every test: unit, fuzz, integration, faults, upgrade, clients, image, e2e, and beside them simulation and images; prints how long each took
	cargo build --locked --quiet -p kvfleet-node --bin kvnode
	@dev/beside '$(call timed,test-simulation images)' -- bash -c '$(call timed,unit fuzz integration faults upgrade test-clients)'
	@$(call timed,test-image e2e)
unit: ## tests that need neither network nor cluster
	cargo test --locked --quiet --workspace --exclude kvfleet-operator --exclude kvfleet-proof --exclude kvfleet-e2e
	cargo test --locked --quiet -p kvfleet-operator --lib --bins
	cargo test --locked --quiet -p kvfleet-proof -p kvfleet-e2e --lib --test features
fuzz: ## bytes that no parser stands are looked for, SECONDS=5 for each parser; SECONDS=600 PARSERS='patch cursor' looks longer at some
	@fuzz/run $(or $(SECONDS),5) $(PARSERS)
integration: ## the operator against a real Kubernetes API server, started for the run
	cargo test --locked --quiet -p kvfleet-operator --test '*' --no-run
	@dev/cluster/build helm kube-controller-manager
	@PATH=$(KIND_CACHE)/tools:$$PATH dev/cluster/api-server run cargo test --locked --quiet -p kvfleet-operator --test '*'
e2e: ## black-box tests on the kind cluster, with freshly built images
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo test --locked -p kvfleet-e2e --test e2e --test operator_down --test operator_handover --test operator_restart --test uninstall --test watch_namespaces -- --test-threads=4

# The operator's program among played pods and members (docs/proof.md, "The operator"). KVFLEET_SEED repeats the choices of a run.
FLEET := PATH=$(KIND_CACHE)/tools:$$PATH KVFLEET_BARS=1 KVFLEET_OPERATOR_BIN=$${KVFLEET_OPERATOR_BIN:-$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvfleet-operator} \
	cargo test --locked -p kvfleet-operator --test fleet -- --nocapture --test-threads=1
.PHONY: fleet-programs test-operator test-scale
fleet-programs:
	@dev/cluster/build helm etcd kube-apiserver kube-controller-manager
	[ -n "$${KVFLEET_OPERATOR_BIN:-}" ] || cargo build --locked --quiet --release -p kvfleet-operator
test-operator: fleet-programs ## the operator killed at every write, RUNS=200 under a perturbed API server, OUTAGE=600 seconds without one, EDITS=300; ONLY=crashes: one part
	KVFLEET_CRASH_ONE_IN=1 KVFLEET_RUNS=$(or $(RUNS),200) KVFLEET_OUTAGE_SECONDS=$(or $(OUTAGE),600) KVFLEET_EDITS=$(or $(EDITS),300) $(FLEET) --skip scale:: $(ONLY)
test-scale: fleet-programs ## the operator's memory, processor time, writes and latency with CLUSTERS=500 TENANTS=10000 FOREIGN=5000, over REST=60 seconds
	ulimit -n "$$(ulimit -Hn)"; KVFLEET_CLUSTERS=$(or $(CLUSTERS),500) KVFLEET_TENANTS=$(or $(TENANTS),10000) KVFLEET_FOREIGN=$(or $(FOREIGN),5000) KVFLEET_REST_SECONDS=$(or $(REST),60) $(FLEET) scale::

.PHONY: test-clients
test-clients: ## what uses kvfleet from outside: both clients, REST, every example of docs/api.md, random requests (2 min)
	cargo build --locked --quiet -p kvfleet-node --bin kvnode
	cargo test --locked --quiet -p kvfleet-proof --test conformance
	clients/tests/run

.PHONY: test-image
test-image: ## the node's image without Kubernetes: as docs/install.md starts it
	@. dev/cluster/env; choose_engine; ENGINE=$$engine KVNODE_IMAGE=localhost/kvfleet-node:dev clients/tests/run test_image.py

.PHONY: test-arm64
test-arm64: ## kvnode compiled for arm64; it serves under emulation (root)
	@dev/images/arm64

# Three processes in network namespaces, under faults. Root is needed; the seeds are printed (KVFLEET_SEED repeats one).
FAULTS := cargo test --locked -p kvfleet-proof --test faults -- --nocapture --test-threads=1
.PHONY: faults test-faults
faults: ## the proof with real processes, a few rounds of each fault (about 5 min)
	cargo build --locked --quiet -p kvfleet-node --bin kvnode
	$(FAULTS)
test-faults: ## the whole proof with real processes: 100 histories, 100 frozen leaders, 50 failovers of each kind, 200 power cuts, 200 damaged files, 10,000 MiB over one key, tenants of 1 and 4 GiB deleted
	cargo build --locked --quiet --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_HISTORIES=100 KVFLEET_PARTITION_SECONDS=30 KVFLEET_FREEZES=100 KVFLEET_GAPS=50 KVFLEET_CUTS=200 KVFLEET_CORRUPTIONS=200 KVFLEET_OVERWRITES=10000 KVFLEET_AWAY_SECONDS=60 KVFLEET_DELETIONS=1 $(FAULTS)

# Two versions in one group: proof/upgrade-from names the program before. KVFLEET_SEED repeats a round.
UPGRADE := cargo test --locked -p kvfleet-proof --test upgrade -- --nocapture --test-threads=1
.PHONY: upgrade test-upgrade test-upgrade-cluster
upgrade: ## the program before and this one mixed in one group, one round (about 90 s)
	cargo build --locked --quiet -p kvfleet-node --bin kvnode
	$(UPGRADE)
test-upgrade-cluster: ## chart, operator and members from e2e/upgrade-from to this version and back, on kind, under load (3 min)
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load probe
	@dev/images/build before
	@KUBECONFIG=$(OWN_KUBECONFIG) dev/cluster/load localhost/kvfleet-operator:before localhost/kvfleet-node:before
	@dev/cluster/run cargo test --locked -p kvfleet-e2e --test upgrade -- --nocapture
test-upgrade: test-upgrade-cluster ## that, and 20 rounds of 2 min of `upgrade` (about 70 min); ROUNDS=n SECONDS=n: others
	cargo build --locked --quiet --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_UPGRADES=$(or $(ROUNDS),20) KVFLEET_MIXED_SECONDS=$(or $(SECONDS),120) $(UPGRADE)

# tokio's scheduling can be seeded under this cfg alone, so the simulation has a build of its own.
.PHONY: test-simulation
test-simulation: ## clusters on a simulated machine: SEEDS=2000 tries that many (60), SEED=7 replays one
	RUSTFLAGS='--cfg tokio_unstable' CARGO_PROFILE_DEV_OPT_LEVEL=1 cargo test --locked --quiet -p kvfleet-node --lib --target-dir $${CARGO_TARGET_DIR:-target}/simulation simulation -- --nocapture

.PHONY: test-nodes bench-volume-loss
test-nodes: export KUBECONFIG = $(KIND_CACHE)/$(CLUSTER)-nodes.kubeconfig
test-nodes: ## spread, a drain and a lost node under load, on a kind cluster of four nodes that is made for the run (3 min, and its start)
	cargo test --locked --quiet -p kvfleet-e2e --test nodes --no-run
	@export CLUSTER=$(CLUSTER)-nodes; trap dev/cluster/down EXIT; \
	  WORKERS=3 $(MAKE) CLUSTER=$$CLUSTER cluster-up images load install probe && \
	  dev/cluster/run cargo test --locked -p kvfleet-e2e --test nodes -- --nocapture
bench-volume-loss: ## the time from the loss of a pod and its volume to full redundancy, on the kind cluster
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo test --locked -p kvfleet-e2e --test e2e storage::deleted_claims -- --nocapture

.PHONY: probe
probe:
	@dev/images/build probe
	@dev/cluster/load localhost/kvfleet-probe:dev

.PHONY: test-mutations
test-mutations: ## breaks the code in each way of proof/mutations and expects the named test to fail (MUTANTS='name …' for some)
	@dev/cluster/build helm
	@PATH=$(KIND_CACHE)/tools:$$PATH cargo run --locked --quiet -p kvfleet-proof --bin mutations -- $(MUTANTS)

# Whatever else runs on the machine is in the figures. The cargo benches go first: they need the disk to themselves.
BUILT = $(or $(CARGO_TARGET_DIR),target)
.PHONY: bench bench-beside bench-failover bench-rollouts
bench: ## kvfleet and etcd under one load, the log against raw fdatasync, point reads: tables, and target/bench.json (about 30 min)
	@dev/cluster/build etcd
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@mkdir -p target
	cargo bench --locked -p kvfleet-node --bench log -- $(abspath $(BUILT)) --json $(abspath target/bench-log.json)
	cargo bench --locked -p kvfleet-node --bench reads -- $(abspath $(BUILT)) --json $(abspath target/bench-reads.json)
	$(BUILT)/release/kvbench all --log target/bench-log.json --point-reads target/bench-reads.json --output target/bench.json
bench-beside: ## puts and gets of this program and of BEFORE=commit, in short turns: what a change costs (about 5 min)
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@before=$$(dev/before $(or $(BEFORE),HEAD~1) release); for load in puts gets any; do echo "== $$load"; $(BUILT)/release/kvbench beside $$load $$before $(BUILT)/release/kvnode; done
bench-rollouts: ## the time to Ready, and 20 rolling restarts under load (about a minute each; RUNS=3 for fewer)
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo run --locked --quiet -p kvfleet-e2e --bin rollouts -- --runs $(or $(RUNS),20)

bench-failover: ## the gap in writes when the primary's pod is deleted, and when its process is killed (about 10 min)
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo run --locked --quiet -p kvfleet-e2e --bin failover

.PHONY: bench-tenants
bench-tenants: ## 1,000 Tenants, edits beside a lost quorum, 50 deleted namespaces; BARS=edits for one (about 2 min for each of four)
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo run --locked --quiet -p kvfleet-e2e --bin tenants -- $(or $(BARS),thousand edits namespaces uninstalled)

.PHONY: bench-endurance
bench-endurance: ## the operator's writes beside a load, and a stopped API server, 10 min each; BARS=outage for one
	@KUBECONFIG=$(OWN_KUBECONFIG) $(MAKE) cluster-up images load install probe
	@dev/cluster/run cargo run --locked --quiet -p kvfleet-e2e --bin endurance -- $(or $(BARS),writes outage)

.PHONY: features
features: ## how many rows of docs/features.md work, and what the others lack
	@cargo run --locked --quiet -p kvfleet-proof --bin features

.PHONY: verify fix
verify: ## format, lints, import rules, docs, generated files, chart: reads only
	cargo fmt --all --check
	cargo clippy --locked --quiet --workspace --all-targets -- -D warnings
	cargo run --locked --quiet -p kvfleet-proof --bin mutations -- --check
	python3 dev/imports_test.py --quiet
	python3 dev/messages_test.py --quiet
	dev/imports --most node=1,2,0 --most operator=0,0,0
	dev/messages --check
	go run github.com/yuin/gopher-lua/cmd/glua@v1.1.1 examples/argocd/health_test.lua
	@cargo deny --version 2> /dev/null | grep -qF " $(CARGO_DENY)" || { echo "installing cargo-deny $(CARGO_DENY) (about 4 min on 2 cores)"; $(INSTALL) cargo-deny@$(CARGO_DENY); }
	cargo deny --locked --log-level error check bans licenses sources
	@! cargo tree --locked -p kvfleet-crds -e normal | grep 'kube-client' || { echo "error: crds pulls in a Kubernetes client: take kube with the feature derive only"; exit 1; }
	RUSTDOCFLAGS='-D warnings' cargo doc --locked --quiet --workspace --no-deps
	cargo run --locked --quiet -p kvfleet-crds --bin crdgen -- --check
	@dev/cluster/build helm
	PATH=$(KIND_CACHE)/tools:$$PATH helm lint --quiet --strict charts/kvfleet
fix: ## format, apply lint fixes, write generated files
	cargo run --locked --quiet -p kvfleet-crds --bin crdgen -- --write
	cargo clippy --quiet --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	dev/messages --write
