# Targets that need a cluster use the kind cluster $(CLUSTER). CONTRIBUTING.md lists their durations.
#   CLUSTER=name    use another kind cluster            WORKERS=3      three worker nodes (cluster-up)
#   KUBECONFIG=f    load, install and uninstall use the current context of this file
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

CLUSTER ?= kvfleet
KIND_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kvfleet-kind
FULL ?= no
OPTIMIZE ?= no
$(foreach name,FULL OPTIMIZE,$(if $(filter _yes_ _no_,_$($(name))_),,$(error $(name) is "$($(name))": use $(name)=yes or $(name)=no)))
export CLUSTER KIND_CACHE FULL OPTIMIZE
bench-%: OPTIMIZE = yes
test-upgrade-cluster test-nodes: OPTIMIZE = yes
# Tests and the demo use only this file and ignore KUBECONFIG, so they never touch the user's current context.
OWN_KUBECONFIG := $(KIND_CACHE)/$(CLUSTER).kubeconfig
HELM := PATH="$(KIND_CACHE)/helm:$$PATH"
CLI_DIRECTORY = $(patsubst ~/%,$(HOME)/%,$(or $(BIN),$(KIND_CACHE)/cli))
# All debug builds go through dev/cargo, which selects the whole workspace. So the name of a test binary must be unique in the workspace.
TEST := dev/cargo test
programs_in = $(basename $(notdir $(wildcard $(1)/tests/*.rs) $(patsubst %/main.rs,%,$(wildcard $(1)/tests/*/main.rs))))
select = $(addprefix --test ,$(1))
INTEGRATION_PROGRAMS := $(call programs_in,operator)
# Every test binary that needs no API server, cluster or root. New ones are included automatically.
UNIT_PROGRAMS := $(filter-out $(INTEGRATION_PROGRAMS) $(call programs_in,e2e) faults upgrade,$(call programs_in,*))
# Without FULL=yes, tests run fewer seeds (tests/harness/src/cases.rs), and those in dev/slow-tests.txt are left out.
unless_full = $(if $(filter no,$(FULL)),$(1))
TIERED_TEST = $(call unless_full,KVFLEET_QUICK=1) $(TEST) --no-fail-fast
skip_slow = $(call unless_full,$(shell awk '$$1 == "$(1)" {print "--skip", $$2}' dev/slow-tests.txt))
# The tests of test-interop, which run other projects' programs.
INTEROP_RUST := behind_nginx s3:: printed_curl_command
INTEROP_CLIENTS := test_access.py test_demo_local.py test_generated.py test_guide.py test_proxy.py test_schema.py
INTEROP_CLI := local/test_local_examples.py

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "  %-21s %s\n", $$1, $$2}' Makefile
	@echo; echo 'FULL=yes adds the seeds and slow cases that a test target leaves out. OPTIMIZE=yes puts release builds into the images.'

.PHONY: demo demo-local test test-all test-optimized
demo: ## create a kind cluster, install kvfleet, kubectl kv and examples/quickstart.yaml, then write and read a key
	@dev/preflight rust cluster disk=3
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up+programs images load install+cli
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/demo
demo-local: ## run three members without Kubernetes or root: write a key, kill the leader, read the key
	@dev/preflight rust curl disk=3
	dev/cargo build --bin kvnode
	@dev/demo-local
test: export KVFLEET_TEST_TIMEOUT ?= $(call unless_full,1800)
test: ## run the script, unit, process, model, backup, client and command-line tests; needs no root or cluster
	@dev/preflight rust python disk=10
	@dev/steps python-packages+build-tests
	@dev/in-memory dev/steps --keep-going test-libraries+test-processes+test-cli,test-clients+test-backups,test-model,test-scripts,test-doc
test-all: FULL = yes
test-all: ## run the tests of CI with all their cases, and the image, installation and e2e tests
	@dev/preflight rust python interop fuzz faults api browser cluster disk=25
	@dev/steps cluster-downloads
	@dev/steps --keep-going test test-interop test-compat-clients test-compat-members fuzz test-simulation faults upgrade integration \
	  test-cli-servers test-optimized
test-optimized: OPTIMIZE = yes
test-optimized:
	@dev/steps images
	@dev/steps --keep-going test-image test-push test-install e2e test-cli-kind

.PHONY: build build-tests programs python-packages run member cli images push
build: ## compile everything (dev profile)
	dev/cargo build --all-targets
build-tests:
	@dev/cargo test --no-run --lib --bins $(call select,$(UNIT_PROGRAMS)) 2>&1 | sed --unbuffered '/^ *Executable /d'
	@$(MAKE) programs
programs:
	dev/cargo build --bin kvnode --bin kvfleet-operator --bin kvbackup --bin kubectl-kv
python-packages:
	@clients/tests/run --version
	@cli/tests/run --version
run: ## run a single member with a demo tenant, and print a curl command to try
	@dev/cargo run kvnode --dev
member: ## run a single member that keeps its data (DATA=kvnode-dev; FLAGS='--listen=…': see docs/reference/node-flags.md)
	@dev/cargo run kvnode --name=dev --data-dir=$(or $(DATA),kvnode-dev) $(FLAGS)
cli: CLI_PROFILE = $(if $(BIN)$(filter yes,$(OPTIMIZE)),release,debug)
cli: ## install a release build of kubectl-kv and its completion links in BIN (without BIN: the dev build, in the tool cache)
	$(if $(filter release,$(CLI_PROFILE)),cargo build --locked --release -p kvfleet-cli,dev/cargo build --bin kubectl-kv)
	@mkdir -p "$(CLI_DIRECTORY)"
	install "$(BUILT)/$(CLI_PROFILE)/kubectl-kv" "$(CLI_DIRECTORY)/"
	@"$(CLI_DIRECTORY)/kubectl-kv" completion install > /dev/null
images: ## build localhost/kvfleet-{operator,node,backup}:dev, not optimized (OPTIMIZE=yes: release builds; BUILD=container: the same, in a container)
	@dev/images/build
push: ## build optimized images, push them to REGISTRY=host/path (TAG=tag), and print the helm install command
	@dev/images/push

.PHONY: cluster-downloads idle-tools cluster-up cluster-down load install uninstall
cluster-downloads:
	@dev/cluster/build downloads
# At idle priority, to use only the CPU time that concurrent tests leave.
idle-tools:
	@dev/beside 'dev/cluster/build programs versitygw age age-keygen' -- true
cluster-up: ## create the kind cluster, on Docker or else on podman (PREBUILT=no: build Kubernetes and helm from source)
	@dev/preflight cluster
	@dev/cluster/up
cluster-down: ## delete the kind cluster
	@dev/cluster/down
load: ## load the images into the kind cluster of $KUBECONFIG
	@dev/cluster/load
install: ## install the chart on the cluster of $KUBECONFIG, and wait until the operator is available
	@dev/cluster/install
uninstall: ## uninstall the chart from the cluster of $KUBECONFIG; CRDs and data are kept
	@dev/cluster/uninstall

.PHONY: backup-tools unit test-libraries test-processes test-doc t test-scripts test-interop interop-rust interop-clients interop-cli interop-clouds
.PHONY: fuzz integration test-api test-fleet test-manifests test-access
backup-tools:
	@for tool in versitygw age age-keygen; do dev/tool $$tool > /dev/null; done
unit: ## run the Rust tests that need only loopback
	@dev/steps build-tests
	@dev/in-memory dev/steps --keep-going test-libraries,test-doc+test-processes
# Many tests wait for timers, so they get more threads than there are cores. A process test starts up to three members.
test-libraries t: export RUST_TEST_THREADS ?= 5
test-libraries:
	@$(TIERED_TEST) --quiet --lib --bins -- --skip raft::tests::simulation:: $(call skip_slow,unit)
# The backup tests start the kvnode that is beside kvbackup.
test-processes: programs
	@$(TIERED_TEST) --quiet $(call select,$(UNIT_PROGRAMS)) -- --test-threads=4 $(INTEROP_RUST:%=--skip %) $(call skip_slow,unit)
test-doc:
	@$(TIERED_TEST) --quiet --doc | sed '/^$$/d; /^running 0 tests/d; /ok. 0 passed/d'
t: ## run the library tests whose names contain T, for example make t T=log::
	@dev/expect-tests 1 $(TEST) --quiet --lib -- $(T)
test-scripts: ## test the scripts in dev, with bad input and missing tools
	clients/tests/run "$(CURDIR)/dev/tests"
test-interop: programs ## test with other projects' programs: nginx, an S3 server, Azurite, age, curl, a generated client and random requests
	@dev/preflight python interop
	@dev/nginx > /dev/null
	@dev/steps backup-tools
	@dev/steps --keep-going interop-rust interop-clients interop-cli interop-clouds
interop-rust:
	@dev/expect-tests 7 $(TEST) --no-fail-fast --quiet --test backup --test conformance --test process -- $(INTEROP_RUST)
interop-clients:
	$(call unless_full,KVFLEET_FUZZ_SECONDS=15) clients/tests/run $(INTEROP_CLIENTS)
interop-cli:
	cli/tests/run $(INTEROP_CLI)
interop-clouds:
	$(PROOF)/backups/test_clouds.py
fuzz: ## fuzz each parser for SECONDS=2, or 5 with FULL=yes (PARSERS='patch cursor': only those)
	@dev/preflight rust fuzz
	@tests/fuzz/run $(or $(SECONDS),$(call unless_full,2),5) $(PARSERS)
integration: ## test the operator against a temporary Kubernetes API server
	@dev/preflight rust python api interop
	@dev/cluster/build helm kubectl kube-apiserver kube-controller-manager etcd
	$(TEST) --quiet $(call select,$(INTEGRATION_PROGRAMS)) --no-run
	@dev/steps --keep-going test-fleet+test-api,test-manifests+test-access
test-api:
	@dev/cluster/api-server run $(TEST) --no-fail-fast $(call select,$(filter-out fleet,$(INTEGRATION_PROGRAMS))) -- --test-threads=6 $(call skip_slow,api)
test-fleet:
	@$(HELM) $(TIERED_TEST) --test fleet -- --test-threads=4 $(call skip_slow,fleet)
test-access: programs
	dev/cargo build --bin secret-client
	$(PROOF)/access
test-manifests:
	@dev/cluster/api-server run clients/tests/run "$(CURDIR)/tests/compat/tests/api"

.PHONY: smoke smoke-suites smoke-cluster smoke-e2e smoke-cli smoke-uninstall e2e
SMOKE_TESTS := keys::tenant_serves_put_get_and_delete limits::limits_are_enforced_and_editable \
	failover::killed_primary_loses_no_writes rollouts::members_restart_on_request scaling::a_member_that_lost_its_volume_is_replaced \
	access::pod_uses_tls_and_its_service_account_until_the_grant_is_removed \
	guides::a_wrong_delete_is_undone_while_another_tenant_is_served \
	backups::drill_passes_and_a_stopped_backup_is_not_current
smoke: programs ## run the main e2e tests on kind: create, limits, failover, rollout, lost volume, access, backup, restore, uninstall
	@dev/steps smoke-cluster smoke-e2e smoke-uninstall
smoke-suites:
	@dev/steps smoke-cluster
	@dev/steps --keep-going smoke-e2e+smoke-cli smoke-uninstall
smoke-cluster:
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe s3
smoke-e2e:
	@dev/cluster/run dev/expect-tests $(words $(SMOKE_TESTS)) $(TEST) --test e2e -- --test-threads=3 --exact $(SMOKE_TESTS)
smoke-cli:
	@dev/cluster/run cli/tests/run kind $(subst --skip,--deselect,$(call skip_slow,kind))
smoke-uninstall:
	@dev/cluster/run dev/expect-tests 1 $(TEST) --test uninstall -- --exact uninstalling_the_operator_leaves_data_alone
e2e: programs ## run all end-to-end tests on kind, with freshly built images
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe s3
	@dev/cluster/run $(TEST) $(call select,$(filter-out nodes cluster_upgrade lost_cluster,$(call programs_in,e2e))) -- --test-threads=4

# The operator with simulated pods and members (docs/internals/testing.md, "The operator"). KVFLEET_SEED repeats the random choices of a run.
FLEET := $(HELM) KVFLEET_BARS=1 KVFLEET_OPERATOR_BIN=$${KVFLEET_OPERATOR_BIN:-$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvfleet-operator} \
	$(TEST) --test fleet -- --nocapture --test-threads=1
.PHONY: fleet-programs test-operator test-scale
fleet-programs:
	@dev/cluster/build helm etcd kube-apiserver kube-controller-manager
	[ -n "$${KVFLEET_OPERATOR_BIN:-}" ] || cargo build --locked --release -p kvfleet-operator
test-operator: fleet-programs ## test the operator under crashes at every write, API faults (RUNS=200), an outage (OUTAGE=600 s) and random edits (EDITS=300); ONLY=crashes: one test
	KVFLEET_CRASH_ONE_IN=1 KVFLEET_RUNS=$(or $(RUNS),200) KVFLEET_OUTAGE_SECONDS=$(or $(OUTAGE),600) KVFLEET_EDITS=$(or $(EDITS),300) $(FLEET) --skip scale:: $(ONLY)
test-scale: fleet-programs ## measure the operator's memory, CPU, writes and latency (CLUSTERS=500 TENANTS=10000 FOREIGN=5000; REST=60 s idle)
	ulimit -n "$$(ulimit -Hn)"; KVFLEET_CLUSTERS=$(or $(CLUSTERS),500) KVFLEET_TENANTS=$(or $(TENANTS),10000) KVFLEET_FOREIGN=$(or $(FOREIGN),5000) KVFLEET_REST_SECONDS=$(or $(REST),60) $(FLEET) scale::

PROOF := cli/tests/run ../../tests
if_full = $(if $(filter yes,$(FULL)),$(1))
.PHONY: test-model test-backups
test-model: programs ## compare every read of three members with a model (KVFLEET_SEED=0, KVFLEET_SEEDS=1; FULL=yes: for 10 min)
	dev/cargo build --bin model-client
	$(call if_full,KVFLEET_SECONDS=600) $(PROOF)/model --capture=no
test-backups: programs ## test ambiguous restores, damaged objects and failing buckets
	$(call if_full,KVFLEET_FLIPS=200 KVFLEET_STALL_SECONDS=60 KVFLEET_INCREMENTS=500000 KVFLEET_TENANTS=1000) $(PROOF)/backups -k 'not test_clouds'

.PHONY: test-clients
test-clients: programs ## test the REST API, the Python client, and the surface, accounts and backups of each release
	clients/tests/run . $(INTEROP_CLIENTS:%=--ignore=%) "$(CURDIR)/tests/compat/tests" --ignore="$(CURDIR)/tests/compat/tests/api"

.PHONY: test-cli test-cli-servers test-cli-kind bench-cli
test-cli: programs ## test kubectl kv against kvnode processes
	cli/tests/run local --ignore=$(INTEROP_CLI)
test-cli-servers: programs ## test kubectl kv against an API server, its importers against other stores, and the console in Chromium
	@dev/preflight python api browser
	@dev/cluster/build kubectl kube-apiserver etcd
	cli/tests/run api stores browser
test-cli-kind: programs ## test kubectl kv and its documented examples on kind
	@dev/steps smoke-cluster smoke-cli
bench-cli: ## measure export, import, status beside a dead node, and the console (ONLY=transfer: one part)
	@dev/preflight rust python api browser cluster
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install cli
	@KUBECTL_KV_BIN=$(abspath $(BUILT))/release/kubectl-kv KVNODE_BIN=$(abspath $(BUILT))/release/kvnode \
	  KVFLEET_BARS=1 dev/cluster/run cli/tests/run bench --capture=no $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-compat-clients test-compat-members
test-compat-clients: ## test the Rust and Python clients of each release in tests/compat/releases against this kvnode
	dev/cargo build --bin kvnode
	clients/tests/run "$(CURDIR)/tests/compat/clients" -k 'not earlier_member'
test-compat-members: ## build the kvnode of each release and test this Rust client against it (KVNODE_RELEASES=dir: use dir/kvnode-VERSION)
	clients/tests/run "$(CURDIR)/tests/compat/clients" -k earlier_member

.PHONY: test-image
test-image: ## test the node image without Kubernetes, started as in docs/getting-started/install.md
	@. dev/cluster/env; choose_engine; ENGINE=$$engine KVNODE_IMAGE=localhost/kvfleet-node:dev clients/tests/run test_image.py

.PHONY: test-push test-install
test-push: ## test make push against a registry on loopback, and run the pulled images
	@dev/images/test
test-install: ## package the workspace, install kvnode and kubectl-kv from the packages and from a Git URL, and test a put and a get
	@dev/preflight rust curl fuzz disk=6
	@dev/test-install

.PHONY: test-arm64
test-arm64: ## cross-compile kvnode for arm64 and test it under emulation (needs root)
	@dev/images/arm64

# Three processes in network namespaces, under faults. Needs root. Each run prints its seed, and KVFLEET_SEED repeats it.
FAULTS := $(TEST) --test faults --
.PHONY: faults test-faults
faults: ## run the fault tests with real processes, a few rounds each (needs root)
	@dev/preflight rust faults
	dev/cargo build --bin kvnode
	@$(call unless_full,KVFLEET_QUICK=1) $(FAULTS) --test-threads=4 $(call skip_slow,faults)
test-faults: ## run the full fault tests: 100 histories, 100 frozen leaders, 50 failovers of each kind, 200 power cuts, 200 damaged files, 10,000 overwrites, large deletions
	cargo build --locked --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_BARS=1 KVFLEET_HISTORIES=100 KVFLEET_PARTITION_SECONDS=30 KVFLEET_FREEZES=100 KVFLEET_GAPS=50 KVFLEET_CUTS=200 KVFLEET_CORRUPTIONS=200 KVFLEET_OVERWRITES=10000 KVFLEET_AWAY_SECONDS=60 KVFLEET_DELETIONS=1 KVFLEET_PAUSE_SECONDS=20 KVFLEET_VOLUMES=1 $(FAULTS) --nocapture --test-threads=1

# Two versions in one group: the last release of tests/compat/releases and this one. KVFLEET_SEED repeats a round.
UPGRADE := $(TEST) --test upgrade -- --nocapture --test-threads=1
.PHONY: faults-and-upgrade previous-release upgrade test-upgrade test-upgrade-cluster
# On disk, also under dev/in-memory: a fault must be able to interrupt a flush.
faults-and-upgrade:
	@TMPDIR=/tmp dev/steps --keep-going faults+previous-release,upgrade
previous-release:
	@dev/before "$$(awk 'END {print $$2}' tests/compat/releases)"
upgrade: ## test one upgrade round from the previous release (needs root; FULL=yes: also from 0.2.0, and the migration of 0.1.0 data)
	@dev/preflight rust faults
	dev/cargo build --bin kvnode
	$(UPGRADE) $(call skip_slow,upgrade)
	[ $(FULL) = no ] || KVFLEET_RELEASE=0.2.0 $(UPGRADE) previous_release_and
test-upgrade-cluster: ## upgrade chart, operator and members from each release on kind (RELEASES=0.1.0: only that release)
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load probe
	@for release in $(or $(RELEASES),$$(awk '/^[0-9]/ {print $$1}' tests/compat/releases)); do \
	  dev/images/build release "$$release"; \
	  KUBECONFIG="$(OWN_KUBECONFIG)" dev/cluster/load localhost/kvfleet-{operator,node}:"$$release"; \
	  KVFLEET_BARS=1 KVFLEET_RELEASE=$$release dev/cluster/run $(TEST) --test cluster_upgrade -- --nocapture; \
	done
test-upgrade: test-upgrade-cluster ## run test-upgrade-cluster and the full upgrade tests (ROUNDS=20 of SECONDS=120 each)
	cargo build --locked --release -p kvfleet-node --bin kvnode
	KVNODE_BIN=$${CARGO_TARGET_DIR:-$(CURDIR)/target}/release/kvnode KVFLEET_BARS=1 KVFLEET_UPGRADES=$(or $(ROUNDS),20) KVFLEET_MIXED_SECONDS=$(or $(SECONDS),120) $(UPGRADE)

.PHONY: test-simulation
test-simulation: ## run the deterministic cluster simulation (SEEDS=12, or 60 with FULL=yes; SEED=7: replay one seed)
	$(call unless_full,SEEDS=$(or $(SEEDS),12)) dev/expect-tests 1 $(TEST) --quiet --lib raft::tests::simulation:: -- --nocapture

.PHONY: test-lost-cluster
test-lost-cluster: ## delete a temporary kind cluster, and recover its tenants in a new one from the bucket's files and the key
	@dev/preflight rust backup cluster disk=10
	dev/images/build
	dev/images/build probe
	dev/images/build s3
	@export CLUSTER=$(CLUSTER)-lost KUBECONFIG="$(KIND_CACHE)/$(CLUSTER)-lost.kubeconfig"; trap dev/cluster/down EXIT; \
	  dev/cluster/run $(TEST) --test lost_cluster -- --nocapture

.PHONY: test-nodes bench-volume-loss
test-nodes: export KUBECONFIG = $(KIND_CACHE)/$(CLUSTER)-nodes.kubeconfig
test-nodes: ## test pod spreading, a drain and a lost node under load, on a temporary kind cluster of four nodes
	$(TEST) --quiet --test nodes --no-run
	@export CLUSTER=$(CLUSTER)-nodes; trap dev/cluster/down EXIT; \
	  WORKERS=3 $(MAKE) CLUSTER=$$CLUSTER cluster-up images load install probe && \
	  dev/cluster/run $(TEST) --test nodes -- --nocapture
bench-volume-loss: ## measure the time from the loss of a pod and its volume to full redundancy, on kind
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@KVFLEET_BARS=1 dev/cluster/run $(TEST) --test e2e storage::deleted_claims -- --nocapture

.PHONY: probe s3
probe:
	@dev/images/build probe
	@dev/cluster/load localhost/kvfleet-probe:dev
s3:
	@dev/images/build s3
	@dev/cluster/load localhost/kvfleet-s3:dev

.PHONY: test-mutations
test-mutations: ## apply each mutant in tests/mutants and expect its test to fail (MUTANTS='name …': only those)
	@dev/cluster/build helm
	@$(HELM) dev/cargo run mutations $(MUTANTS)

# Any other load on the machine affects the results. The cargo benches run first, because they need an idle disk.
BUILT = $(or $(CARGO_TARGET_DIR),target)
.PHONY: bench bench-backup bench-beside bench-migration bench-failover bench-rollouts
bench: ## compare kvfleet with etcd and Redis, and measure the log, point reads and access control; prints tables and writes target/bench.json
	@dev/redis > /dev/null
	@dev/cluster/build etcd
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@mkdir -p target
	cargo bench --locked -p kvfleet-node --bench log -- $(abspath $(BUILT)) --json $(abspath target/bench-log.json)
	cargo bench --locked -p kvfleet-node --bench reads -- $(abspath $(BUILT)) --json $(abspath target/bench-reads.json)
	$(BUILT)/release/kvbench all --log target/bench-log.json --point-reads target/bench-reads.json --output target/bench.json
	$(BUILT)/release/kvbench access
bench-backup: ## measure a full copy and a restore of RECORDS=1000000, their effect on writes, and the writes lost with a cluster
	cargo build --locked --release -p kvfleet-node -p kvfleet-backup -p kvfleet-bench --bin kvnode --bin kvbackup --bin kvbench
	$(BUILT)/release/kvbench backup --records $(or $(RECORDS),1000000)
bench-beside: ## compare the puts and gets of this checkout with those of BEFORE=commit
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	@before=$$(dev/before $(or $(BEFORE),HEAD~1) release); for load in puts gets any; do echo "== $$load"; $(BUILT)/release/kvbench beside $$load $$before $(BUILT)/release/kvnode; done
bench-migration: ## measure the time and peak memory of migrating data of release 0.1.0 (RECORDS=1000000)
	[ -n "$${KVNODE_BIN:-}" ] || cargo build --locked --release -p kvfleet-node --bin kvnode
	@old=$${KVFLEET_KVNODE_0_1_0:-$$(dev/before "$$(awk '$$1 == "0.1.0" {print $$2}' tests/compat/releases)" release)} && \
	  dev/cargo run kvbench migration --records $(or $(RECORDS),1000000) --directory $(BUILT) "$$old" "$${KVNODE_BIN:-$(BUILT)/release/kvnode}"
.PHONY: bench-neighbours
bench-neighbours: ## measure a light tenant's latency beside each kind of busy neighbour (needs root; ARGS='--only counts --seconds 5')
	cargo build --locked --release -p kvfleet-node --bin kvnode
	cargo build --locked --release -p kvfleet-bench --bin kvbench
	$(BUILT)/release/kvbench isolation $(ARGS)
bench-rollouts: ## measure the time to Ready, and RUNS=20 rolling restarts under load
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run rollouts --runs $(or $(RUNS),20)

bench-failover: ## measure the gap in writes when the primary's pod is deleted, and when its process is killed
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run failover

# Test scenarios with their wall-clock limits enforced (docs/internals/contributing/benchmark.md, "Wall-clock limits").
ONE_AT_A_TIME := -- --nocapture --test-threads=1
.PHONY: bench-limits bench-limits-cluster
bench-limits bench-limits-cluster: export KVFLEET_BARS = 1
bench-limits: ## enforce the wall-clock limits of the unit, process, client, fault, upgrade and integration tests (needs root)
	@dev/preflight rust faults api
	cargo build --locked --release -p kvfleet-node --bin kvnode
	$(TEST) --lib --test process $(ONE_AT_A_TIME) --skip raft::tests::simulation::
	clients/tests/run test_hostile.py
	KVNODE_BIN=$(abspath $(BUILT))/release/kvnode $(TEST) --test faults --test upgrade $(ONE_AT_A_TIME)
	@dev/cluster/build helm
	@dev/cluster/api-server run $(TEST) --test integration $(ONE_AT_A_TIME) cluster:: truth::
bench-limits-cluster: ## enforce the wall-clock limits of the e2e tests on kind
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe s3
	@dev/cluster/run $(TEST) --test e2e --test operator_handover $(ONE_AT_A_TIME)

.PHONY: bench-tenants
bench-tenants: ## measure 1,000 new Tenants, edits while another cluster has no quorum, and 50 namespace deletions (BARS=edits: one part)
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run tenants $(or $(BARS),thousand edits namespaces uninstalled)

.PHONY: bench-endurance
bench-endurance: ## measure the operator's writes under load, and an API server outage, for 10 min each (BARS=outage: one part)
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps cluster-up images load install probe
	@dev/cluster/run dev/cargo run endurance $(or $(BARS),writes outage)

.PHONY: features
features: ## count the working rows of tests/features.md, and list the others
	@dev/cargo run features

LINT := PATH="$(KIND_CACHE)/lint/bin:$$PATH"
.PHONY: verify fix lint-openapi
verify: ## check formatting, lints, imports, docs, generated files, packages, the chart and its alerts; changes no file
	@dev/preflight rust verify disk=5
	@dev/lint/install
	@dev/cluster/build helm
	cargo fmt --all --check
	$(LINT) dev/lint/scripts
	$(LINT) python3 dev/lint/scripts_test.py --quiet
	dev/lint/console
	dev/lint/links
	python3 dev/imports_test.py --quiet
	python3 dev/messages_test.py --quiet
	dev/imports $(foreach source,$(wildcard */src) clients/rust/src,--most $(source:/src=)=0,0,0)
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
	dev/lint/rust
	dev/cargo run mutations --check
	dev/cargo run crdgen --check
fix: ## format the code, apply lint fixes and write the generated files
	dev/cargo run crdgen --write
	dev/release/chart-defaults --write
	dev/cargo clippy --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	dev/messages --write
lint-openapi: ## check the OpenAPI document with Redocly (needs npm)
	@dev/lint-openapi
