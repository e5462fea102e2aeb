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
HELM := PATH="$(KIND_CACHE)/helm:$$PATH"
# All debug builds go through dev/cargo, which selects the whole workspace. So the name of a test program must be unique in the workspace.
TEST := dev/cargo test
programs_in = $(basename $(notdir $(wildcard $(1)/tests/*.rs) $(patsubst %/main.rs,%,$(wildcard $(1)/tests/*/main.rs))))
select = $(addprefix --test ,$(1))
INTEGRATION_PROGRAMS := $(call programs_in,operator)
# Every test program that needs no API server, cluster or root. A new one is included without a change here.
UNIT_PROGRAMS := $(filter-out $(INTEGRATION_PROGRAMS) $(call programs_in,e2e) faults upgrade conformance,$(call programs_in,*))

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-21s %s\n", $$1, $$2}' Makefile

.PHONY: demo demo-local test test-all
demo: ## kind cluster, images, chart, examples/quickstart.yaml, a put and a get
	@dev/preflight rust cluster disk=3
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/demo
demo-local: ## three members without Kubernetes or root: write a key, kill the leader, read the key
	@dev/preflight rust curl disk=3
	dev/cargo build --bin kvnode
	@dev/demo-local
test: ## script, unit, process and client tests; needs no root, Go or cluster
	@dev/preflight rust python nginx disk=10
	@dev/steps test-scripts build-tests unit+test-clients
test-all: ## make test, then fuzzing, simulation, faults, upgrade, the API server tests, images, installation and all tests on kind
	@dev/preflight rust python nginx fuzz faults api cluster disk=25
	@dev/steps cluster-downloads test test-compat-clients test-compat-members fuzz
	@dev/beside 'dev/steps cluster-programs image-binaries test-simulation' -- dev/steps faults upgrade integration
	@dev/steps images test-image test-push test-install e2e

.PHONY: build build-tests run member images push
build: ## compile everything (dev profile)
	dev/cargo build --all-targets
build-tests:
	$(TEST) --no-run --lib --bins $(call select,$(UNIT_PROGRAMS) conformance) 2>&1 | sed --unbuffered '/^ *Executable /d'
run: ## one node on this machine, with a demo tenant; prints a curl line to paste
	@dev/cargo run kvnode --dev
member: ## one node that keeps its data in kvnode-dev (DATA=dir: elsewhere; FLAGS='--listen=…': settings, docs/node-flags.md)
	@dev/cargo run kvnode --name=dev --data-dir=$(or $(DATA),kvnode-dev) $(FLAGS)
images: ## release images localhost/kvfleet-operator:dev and localhost/kvfleet-node:dev, each under 25 MiB (BUILD=container: compile in a container)
	@dev/images/build
push: ## build both images, push them to REGISTRY=host/path (TAG=tag), and print the helm install command
	@dev/images/push

.PHONY: cluster-downloads cluster-programs cluster-up cluster-down load install uninstall
cluster-downloads:
	@dev/cluster/build downloads
cluster-programs:
	@dev/cluster/build programs
cluster-up: ## a Ready kind cluster, on Docker or else on podman (PREBUILT=no: build Kubernetes and helm from source)
	@dev/preflight cluster
	@dev/cluster/up
cluster-down: ## remove the kind cluster
	@dev/cluster/down
load: ## put both images on the kind cluster of $KUBECONFIG
	@dev/cluster/load
install: ## put the chart on the cluster of $KUBECONFIG, and wait until the operator is available
	@dev/cluster/install
uninstall: ## take the chart off the cluster of $KUBECONFIG; CRDs and data stay
	@dev/cluster/uninstall

.PHONY: unit t test-scripts fuzz integration smoke e2e
# Many tests wait for timers, so they get more threads than there are cores. A process test starts up to three members.
unit t: export RUST_TEST_THREADS ?= 8
unit: ## the Rust tests that need only loopback
	$(TEST) --quiet --lib --bins
	$(TEST) --quiet $(call select,$(UNIT_PROGRAMS)) -- --test-threads=4
	$(TEST) --quiet --doc | sed '/^$$/d; /^running 0 tests/d; /ok. 0 passed/d'
t: ## the library tests whose names contain T, for example make t T=log::
	@dev/expect-tests 1 $(TEST) --quiet --lib -- $(T)
test-scripts: ## the scripts in dev, with bad input and missing tools
	clients/tests/run "$(CURDIR)/dev/tests"
fuzz: ## fuzz each parser for SECONDS=5; SECONDS=600 PARSERS='patch cursor' fuzzes some for longer
	@dev/preflight rust fuzz
	@fuzz/run $(or $(SECONDS),5) $(PARSERS)
integration: ## the operator against a real Kubernetes API server, started for the run
	@dev/preflight rust api
	@dev/cluster/build helm kube-apiserver kube-controller-manager etcd
	$(TEST) $(call select,$(INTEGRATION_PROGRAMS)) --no-run
	@dev/cluster/api-server run $(TEST) $(call select,$(INTEGRATION_PROGRAMS)) -- --test-threads=4

SMOKE_TESTS := keys::tenant_serves_put_get_and_delete limits::limits_are_enforced_and_editable failover::deleted_primary_loses_no_writes \
	failover::killed_primary_loses_no_writes rollouts::members_restart_on_request scaling::a_member_that_lost_its_volume_is_replaced \
	uninstalling_the_operator_leaves_data_alone
smoke: ## on kind: create, limits, failover, rollout, lost volume, uninstall
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/expect-tests $(words $(SMOKE_TESTS)) $(TEST) --test e2e --test uninstall -- --test-threads=3 --exact $(SMOKE_TESTS)
e2e: ## all black-box tests on the kind cluster, with freshly built images
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run $(TEST) $(call select,$(filter-out nodes cluster_upgrade,$(call programs_in,e2e))) -- --test-threads=4

# The operator's program among played pods and members (docs/proof.md, "The operator"). KVFLEET_SEED repeats the choices of a run.
FLEET := $(HELM) KVFLEET_BARS=1 KVFLEET_OPERATOR_BIN=$${KVFLEET_OPERATOR_BIN:-$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvfleet-operator} \
	$(TEST) --test fleet -- --nocapture --test-threads=1
.PHONY: fleet-programs test-operator test-scale
fleet-programs:
	@dev/cluster/build helm etcd kube-apiserver kube-controller-manager
	[ -n "$${KVFLEET_OPERATOR_BIN:-}" ] || cargo build --locked --release -p kvfleet-operator
test-operator: fleet-programs ## the operator killed at every write, RUNS=200 under a perturbed API server, OUTAGE=600 seconds without one, EDITS=300; ONLY=crashes: one part
	KVFLEET_CRASH_ONE_IN=1 KVFLEET_RUNS=$(or $(RUNS),200) KVFLEET_OUTAGE_SECONDS=$(or $(OUTAGE),600) KVFLEET_EDITS=$(or $(EDITS),300) $(FLEET) --skip scale:: $(ONLY)
test-scale: fleet-programs ## the operator's memory, processor time, writes and latency with CLUSTERS=500 TENANTS=10000 FOREIGN=5000, over REST=60 seconds
	ulimit -n "$$(ulimit -Hn)"; KVFLEET_CLUSTERS=$(or $(CLUSTERS),500) KVFLEET_TENANTS=$(or $(TENANTS),10000) KVFLEET_FOREIGN=$(or $(FOREIGN),5000) KVFLEET_REST_SECONDS=$(or $(REST),60) $(FLEET) scale::

.PHONY: test-clients
test-clients: ## what uses kvfleet from outside: both clients, a generated one, REST, every example of docs/api.md, nginx, random requests
	@dev/nginx > /dev/null
	dev/cargo build --bin kvnode
	$(TEST) --quiet --test conformance
	clients/tests/run . "$(CURDIR)/compat/tests"

.PHONY: test-compat-clients test-compat-members
test-compat-clients: ## the Rust program and the Python client of each release in compat/releases, against this kvnode
	dev/cargo build --bin kvnode
	clients/tests/run "$(CURDIR)/clients/compat" -k 'not earlier_member'
test-compat-members: ## this Rust client against the kvnode of each release, which it builds (KVNODE_RELEASES=dir: use dir/kvnode-VERSION)
	clients/tests/run "$(CURDIR)/clients/compat" -k earlier_member

.PHONY: test-image
test-image: ## the node's image without Kubernetes: as docs/install.md starts it
	@. dev/cluster/env; choose_engine; ENGINE=$$engine KVNODE_IMAGE=localhost/kvfleet-node:dev clients/tests/run test_image.py

.PHONY: test-push test-install
test-push: ## make push against a registry on loopback; the pulled images run
	@dev/images/test
test-install: ## cargo package --workspace; kvnode installed from those packages and from a Git URL serves a put and a get
	@dev/preflight rust curl fuzz disk=6
	@dev/test-install

.PHONY: test-arm64
test-arm64: ## kvnode compiled for arm64; it serves under emulation (root)
	@dev/images/arm64

# Three processes in network namespaces, under faults. Root is needed; the seeds are printed (KVFLEET_SEED repeats one).
FAULTS := $(TEST) --test faults --
.PHONY: faults test-faults
faults: ## the proof with real processes, a few rounds of each fault
	@dev/preflight rust faults
	dev/cargo build --bin kvnode
	$(FAULTS) --test-threads=3
test-faults: ## the whole proof with real processes: 100 histories, 100 frozen leaders, 50 failovers of each kind, 200 power cuts, 200 damaged files, 10,000 MiB over one key, tenants of 1 and 4 GiB deleted
	cargo build --locked --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_BARS=1 KVFLEET_HISTORIES=100 KVFLEET_PARTITION_SECONDS=30 KVFLEET_FREEZES=100 KVFLEET_GAPS=50 KVFLEET_CUTS=200 KVFLEET_CORRUPTIONS=200 KVFLEET_OVERWRITES=10000 KVFLEET_AWAY_SECONDS=60 KVFLEET_DELETIONS=1 KVFLEET_PAUSE_SECONDS=20 KVFLEET_VOLUMES=1 $(FAULTS) --nocapture --test-threads=1

# Two versions in one group: the last release of compat/releases and this one. KVFLEET_SEED repeats a round.
UPGRADE := $(TEST) --test upgrade -- --nocapture --test-threads=1
.PHONY: upgrade test-upgrade test-upgrade-cluster
upgrade: ## the previous release and this version in one group, one round; the migration of data of 0.1.0
	@dev/preflight rust faults
	dev/cargo build --bin kvnode
	$(UPGRADE)
test-upgrade-cluster: ## chart, operator and members from each release to this version, on kind; RELEASES=0.1.0: from that one alone
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load probe
	@for release in $(or $(RELEASES),$$(awk '/^[0-9]/ {print $$1}' compat/releases)); do \
	  dev/images/build release "$$release"; \
	  KUBECONFIG="$(OWN_KUBECONFIG)" dev/cluster/load localhost/kvfleet-{operator,node}:"$$release"; \
	  KVFLEET_BARS=1 KVFLEET_RELEASE=$$release dev/cluster/run $(TEST) --test cluster_upgrade -- --nocapture; \
	done
test-upgrade: test-upgrade-cluster ## that, and 20 rounds of 2 min of `upgrade`; ROUNDS=n SECONDS=n: others
	cargo build --locked --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_BARS=1 KVFLEET_UPGRADES=$(or $(ROUNDS),20) KVFLEET_MIXED_SECONDS=$(or $(SECONDS),120) $(UPGRADE)

# tokio's scheduling can be seeded under this cfg alone, so the simulation has a build of its own.
SIMULATION := RUSTFLAGS='--cfg tokio_unstable' CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-target}/simulation"
.PHONY: test-simulation
test-simulation: ## clusters on a simulated machine: SEEDS=2000 tries that many (60), SEED=7 replays one
	$(SIMULATION) CARGO_PROFILE_DEV_OPT_LEVEL=1 dev/expect-tests 1 cargo test --locked -p kvfleet-node --lib raft::tests::simulation:: -- --nocapture

.PHONY: test-nodes bench-volume-loss
test-nodes: export KUBECONFIG = $(KIND_CACHE)/$(CLUSTER)-nodes.kubeconfig
test-nodes: ## spread, a drain and a lost node under load, on a kind cluster of four nodes that is made for the run
	$(TEST) --quiet --test nodes --no-run
	@export CLUSTER=$(CLUSTER)-nodes; trap dev/cluster/down EXIT; \
	  WORKERS=3 $(MAKE) CLUSTER=$$CLUSTER cluster-up images load install probe && \
	  dev/cluster/run $(TEST) --test nodes -- --nocapture
bench-volume-loss: ## the time from the loss of a pod and its volume to full redundancy, on the kind cluster
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@KVFLEET_BARS=1 dev/cluster/run $(TEST) --test e2e storage::deleted_claims -- --nocapture

.PHONY: image-binaries probe
# The compilation of `images` and `probe` without the container engine, whose mount namespaces would disturb the fault tests.
image-binaries:
	cargo build --release --locked -p kvfleet-operator -p kvfleet-node -p kvfleet-e2e --bin kvfleet-operator --bin kvnode --bin kvprobe
probe:
	@dev/images/build probe
	@dev/cluster/load localhost/kvfleet-probe:dev

.PHONY: test-mutations
test-mutations: ## breaks the code in each way of proof/mutations and expects the named test to fail (MUTANTS='name …' for some)
	@dev/cluster/build helm
	@$(HELM) dev/cargo run mutations $(MUTANTS)

# Whatever else runs on the machine is in the figures. The cargo benches go first: they need the disk to themselves.
BUILT = $(or $(CARGO_TARGET_DIR),target)
.PHONY: bench bench-beside bench-migration bench-failover bench-rollouts
bench: ## kvfleet and etcd under one load, the log against raw fdatasync, point reads: tables, and target/bench.json
	@dev/cluster/build etcd
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@mkdir -p target
	cargo bench --locked -p kvfleet-node --bench log -- $(abspath $(BUILT)) --json $(abspath target/bench-log.json)
	cargo bench --locked -p kvfleet-node --bench reads -- $(abspath $(BUILT)) --json $(abspath target/bench-reads.json)
	$(BUILT)/release/kvbench all --log target/bench-log.json --point-reads target/bench-reads.json --output target/bench.json
bench-beside: ## puts and gets of this program and of BEFORE=commit, in short turns: what a change costs
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@before=$$(dev/before $(or $(BEFORE),HEAD~1) release); for load in puts gets any; do echo "== $$load"; $(BUILT)/release/kvbench beside $$load $$before $(BUILT)/release/kvnode; done
bench-migration: ## time and peak memory of migrating a million records of release 0.1.0; RECORDS=n: others
	[ -n "$${KVNODE_BIN:-}" ] || cargo build --locked --release -p kvfleet-node --bin kvnode
	@old=$${KVFLEET_KVNODE_0_1_0:-$$(dev/before "$$(awk '$$1 == "0.1.0" {print $$2}' compat/releases)" release)} && \
	  dev/cargo run kvbench migration --records $(or $(RECORDS),1000000) --directory $(BUILT) "$$old" "$${KVNODE_BIN:-$(BUILT)/release/kvnode}"
bench-rollouts: ## the time to Ready, and 20 rolling restarts under load
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run rollouts --runs $(or $(RUNS),20)

bench-failover: ## the gap in writes when the primary's pod is deleted, and when its process is killed
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run failover

# Test scenarios with their wall-clock limits enforced (docs/benchmarks.md, "Wall-clock limits").
ONE_AT_A_TIME := -- --nocapture --test-threads=1
.PHONY: bench-limits bench-limits-cluster
bench-limits bench-limits-cluster: export KVFLEET_BARS = 1
bench-limits: ## the wall-clock limits of the unit, process, client, fault, upgrade and API server scenarios (root)
	@dev/preflight rust faults api
	cargo build --locked --release -p kvfleet-node --bin kvnode
	$(TEST) --lib --test process $(ONE_AT_A_TIME)
	clients/tests/run test_hostile.py
	KVNODE_BIN=$(abspath $(BUILT))/release/kvnode $(TEST) --test faults --test upgrade $(ONE_AT_A_TIME)
	@dev/cluster/build helm
	@dev/cluster/api-server run $(TEST) --test cluster --test truth $(ONE_AT_A_TIME)
bench-limits-cluster: ## the wall-clock limits of the scenarios on kind
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run $(TEST) --test e2e --test operator_handover $(ONE_AT_A_TIME)

.PHONY: bench-tenants
bench-tenants: ## 1,000 Tenants, edits beside a lost quorum, 50 deleted namespaces; BARS=edits for one
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run tenants $(or $(BARS),thousand edits namespaces uninstalled)

.PHONY: bench-endurance
bench-endurance: ## the operator's writes beside a load, and a stopped API server, 10 min each; BARS=outage for one
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run endurance $(or $(BARS),writes outage)

.PHONY: features
features: ## how many rows of docs/features.md work, and what the others lack
	@dev/cargo run features

LINT := PATH="$(KIND_CACHE)/lint/bin:$$PATH"
.PHONY: verify fix lint-openapi
verify: ## format, lints, import rules, docs, generated files, packages, chart, alerts; changes no file
	@dev/preflight rust verify disk=5
	@dev/lint/install
	@dev/cluster/build helm
	cargo fmt --all --check
	$(LINT) dev/lint/scripts
	$(LINT) python3 dev/lint/scripts_test.py --quiet
	python3 dev/imports_test.py --quiet
	python3 dev/messages_test.py --quiet
	dev/imports --most node=1,2,0 --most operator=0,0,0
	dev/messages --check
	! gofmt -l dev/cluster/tools/coredns | grep .
	go run github.com/yuin/gopher-lua/cmd/glua@v1.1.1 examples/argocd/health_test.lua
	dev/release/chart-defaults --check
	$(HELM) helm lint --quiet --strict charts/kvfleet
	$(LINT) promtool check rules charts/kvfleet/monitoring/alerts.yaml
	$(LINT) promtool test rules dev/lint/alerts_test.yaml
	$(LINT) cargo-deny --locked --log-level error check bans licenses sources
	@! cargo tree --locked -p kvfleet-crds -e normal | grep 'kube-client' || { echo "error: crds pulls in a Kubernetes client: take kube with the feature derive only"; exit 1; }
	dev/cargo package --quiet --no-verify --allow-dirty
	dev/cargo clippy --all-targets -- -D warnings
	@# The code that only the simulation and the fuzzer compile. Clippy links nothing, so libFuzzer itself is not built.
	$(SIMULATION) CUSTOM_LIBFUZZER_PATH=/dev/null cargo clippy --locked -p kvfleet-node -p kvfleet-fuzz --features kvfleet-fuzz/libfuzzer --lib --bins --tests -- --cfg fuzzing -D warnings
	RUSTDOCFLAGS='-D warnings' dev/cargo doc --no-deps
	dev/cargo run mutations --check
	dev/cargo run crdgen --check
fix: ## format, apply lint fixes, write generated files
	dev/cargo run crdgen --write
	dev/release/chart-defaults --write
	dev/cargo clippy --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	dev/messages --write
lint-openapi: ## check the OpenAPI document with Redocly (needs npm)
	@dev/lint-openapi
