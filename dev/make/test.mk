# The test suites. CONTRIBUTING.md says which tier runs each.
# All debug builds go through dev/cargo, which selects the whole workspace. So the name of a test binary must be unique in the workspace.
TEST := dev/cargo test
select = $(addprefix --test ,$(1))
INTEGRATION_PROGRAMS = $(shell dev/crates --tests operator)
# Every test binary that needs no API server, cluster or root. New ones are included automatically.
UNIT_PROGRAMS = $(filter-out $(shell dev/crates --tests operator e2e) faults upgrade,$(shell dev/crates --tests))
# The tests of test-interop, which run other projects' programs.
INTEROP_RUST := behind_nginx s3:: printed_curl_command
INTEROP_CLIENTS := clients/tests/test_access.py clients/tests/test_fastapi.py $(patsubst %,tests/rest/test_%.py,demo_local generated guide proxy schema) tests/metrics/test_dashboard.py
INTEROP_CLI := cli/tests/local/test_local_examples.py

test: export KVFLEET_TEST_TIMEOUT ?= $(call if_quick,1800)
# The README lists what this target needs, so its tests must not install other programs.
test: export KVFLEET_NO_TOOLS = 1
test: ## run the script, unit, process, model, backup, client and command-line tests; needs no root or cluster
	@dev/preflight rust python disk=10
	@dev/steps python-packages+build-tests
	@dev/in-memory dev/steps --keep-going test-libraries,test-processes,test-doc+test-cli,test-moves,test-scripts+test-backups,test-model,test-clients,test-redis-alone
test-all: ## run the checks of CI with SIZE=full, and the integration, simulation, compatibility, interoperability, fuzz, browser, image, release, installation, newest-Kubernetes and e2e tests
	@$(MAKE) SIZE=full all-suites
# Most suites spend about half of their time waiting, so two sequences of similar duration run at once.
# `test` starts with three suites in parallel. The other sequence therefore starts with suites that tolerate a busy machine.
# The kind cluster is deleted before the fault tests start, because a container would keep their disks mounted.
all-suites:
	@dev/preflight rust python verify interop fuzz faults api browser maven sidekiq cluster disk=25
	@dev/steps cluster-downloads
	@dev/steps --keep-going test-optimized+idle-test-install test,application-suites+remaining-suites
remaining-suites:
	@dev/steps --keep-going verify test-simulation fuzz test-release test-compat-members test-interop \
	  test-go test-redis-compared test-cli-servers integration test-newest-kubernetes upgrade short-life faults
# This suite mostly compiles. At idle priority, it takes no CPU time from the pods of the e2e tests.
idle-test-install:
	@dev/beside 'dev/steps test-install' -- true
test-optimized test-upgrade-cluster test-nodes: export override OPTIMIZE = yes
# The cluster is temporary, because even an idle one would slow the later suites.
test-optimized:
	@export CLUSTER=$(CLUSTER)-all KUBECONFIG="$(KIND_CACHE)/$(CLUSTER)-all.kubeconfig"; trap dev/cluster/down EXIT; \
	  $(MAKE) CLUSTER=$$CLUSTER image-suites
image-suites:
	@dev/steps images
	@dev/steps --keep-going test-image test-push e2e test-cli-kind
# These have large backlogs, for which a debug build is too slow.
application-suites:
	$(RELEASE) -p kvfleet-node
	@KVNODE_BIN=$(BUILT)/release/kvnode dev/steps --keep-going test-redis-libraries test-redis-migration

build-tests:
	@dev/cargo test --no-run --lib $(call select,$(UNIT_PROGRAMS)) 2>&1 | sed --unbuffered '/^ *Executable /d'
	@$(MAKE) programs
python-packages:
	@dev/pytest --version

unit: ## run the Rust tests that need only loopback
	@dev/steps build-tests
	@dev/in-memory dev/steps --keep-going test-libraries,test-doc+test-processes
# Many tests wait for timers, so they get more threads than there are cores. A process test starts up to three members.
test-libraries t: export RUST_TEST_THREADS ?= 5
test-libraries:
	@$(TEST) --no-fail-fast --quiet --lib -- --skip raft::tests::simulation:: $(RUST_TIER)
# The backup tests start the kvnode that is beside kvbackup.
test-processes: programs
	@$(TEST) --no-fail-fast --quiet $(call select,$(UNIT_PROGRAMS)) -- --test-threads=4 $(INTEROP_RUST:%=--skip %) $(RUST_TIER)
HIDE_EMPTY := sed --unbuffered '/^$$/d; /^running 0 tests/d; /ok. 0 passed/d'
test-doc:
	@$(TEST) --no-fail-fast --quiet --doc | $(HIDE_EMPTY)
t test-mutations: export override KVFLEET_SIZE = $(FULL_BY_DEFAULT)
t: ## run the library tests whose names contain T, for example make t T=log:: (IN=node/state: compile only that crate)
	$(if $(IN),$(if $(wildcard $(IN)/src/lib.rs),,$(error IN is "$(IN)": use the folder of a library crate, such as node/state)))
	@dev/expect-tests 1 $(if $(IN),cargo test --locked --manifest-path $(IN)/Cargo.toml,$(TEST)) --quiet --lib -- --include-ignored $(T) | $(HIDE_EMPTY)
test-scripts: ## test the scripts in dev, with bad input and missing tools
	dev/pytest dev/tests
test-interop: programs ## test with other projects' programs: nginx, an S3 server, Azurite, age, curl, promtool, a generated client and random requests
	@dev/preflight python interop
	@dev/tool nginx versitygw age age-keygen azurite promtool uvicorn > /dev/null
	@dev/steps --keep-going interop-rust interop-clients interop-cli interop-clouds
interop-rust:
	@dev/expect-tests 7 $(TEST) --no-fail-fast --quiet --test backup --test conformance --test process -- --ignored $(INTEROP_RUST)
interop-clients:
	$(call if_quick,KVFLEET_FUZZ_SECONDS=15) dev/pytest $(INTEROP_CLIENTS)
interop-cli:
	dev/pytest $(INTEROP_CLI)
interop-clouds:
	dev/pytest tests/backups/test_clouds.py
fuzz: ## fuzz each parser for SECONDS=2, or 5 with SIZE=full (PARSERS='patch cursor': only those)
	@dev/preflight rust fuzz
	@tests/fuzz/run $(or $(SECONDS),$(call if_quick,2),5) $(PARSERS)
integration: ## test the operator against a temporary Kubernetes API server
	@dev/preflight rust python go api interop
	@dev/cluster/build helm kubectl kube-apiserver kube-controller-manager etcd
	$(TEST) --quiet $(call select,$(INTEGRATION_PROGRAMS)) --no-run
	@dev/steps --keep-going test-fleet+test-api,test-manifests+test-access
test-api:
	@dev/cluster/api-server run $(TEST) --no-fail-fast $(call select,$(filter-out fleet,$(INTEGRATION_PROGRAMS))) -- --test-threads=6 $(RUST_TIER)
test-fleet:
	@$(HELM) $(TEST) --no-fail-fast --test fleet -- --test-threads=4 $(RUST_TIER)
test-access: programs
	dev/cargo build --bin secret-client
	dev/pytest tests/access $(PYTHON_TIER)
test-manifests:
	@dev/cluster/build helm kube-apiserver etcd
	@dev/cluster/api-server run dev/pytest tests/compat/tests/api
test-newest-kubernetes: ## run integration and test-cli-api against the Kubernetes version in dev/cluster/kubernetes-newest/go.mod
	@KVFLEET_KUBERNETES=newest dev/steps --keep-going integration test-cli-api

# On two cores, four tests at once starve each other's members for seconds, which causes elections and failed requests.
KIND_THREADS := --test-threads=2
SMOKE_TESTS := keys::tenant_serves_put_get_and_delete failover::killed_primary_loses_no_writes rollouts::members_restart_on_request \
	guides::a_wrong_delete_is_undone_while_another_tenant_is_served \
	$(call unless_quick,limits::limits_are_enforced_and_editable scaling::a_member_that_lost_its_volume_is_replaced \
	access::pod_uses_tls_and_its_service_account_until_the_grant_is_removed redis::redis_url_runs_a_script_on_both_shards \
	backups::drill_passes_and_a_stopped_backup_is_not_current)
smoke: programs ## run the main e2e tests on kind: keys, failover, rollout, restore, uninstall (SIZE=full: also limits, lost volume, access, Redis, S3)
	@$(CLUSTER_STEPS) cluster-up images load install probe $(call unless_quick,s3)
	@dev/steps --keep-going smoke-e2e smoke-uninstall
smoke-e2e:
	@dev/cluster/run dev/expect-tests $(words $(SMOKE_TESTS)) $(TEST) --test e2e -- $(KIND_THREADS) --exact $(SMOKE_TESTS)
smoke-uninstall:
	@dev/cluster/run dev/expect-tests 1 $(TEST) --test uninstall -- --exact uninstalling_the_operator_leaves_data_alone
e2e: programs ## run all end-to-end tests on kind, with freshly built images
	@$(CLUSTER_STEPS) cluster-up images load install probe s3
	@dev/cluster/run $(TEST) --no-fail-fast $(call select,$(filter-out nodes cluster_upgrade lost_cluster soak,$(shell dev/crates --tests e2e))) -- $(KIND_THREADS)

# The operator with simulated pods and members (docs/internals/testing.md, "The operator"). KVFLEET_SEED repeats the random choices of a run.
FLEET := $(HELM) KVFLEET_ENFORCE_LIMITS=1 KVFLEET_OPERATOR_BIN=$${KVFLEET_OPERATOR_BIN:-$(BUILT)/release/kvfleet-operator} \
	$(TEST) --test fleet -- --include-ignored --nocapture --test-threads=1
fleet-programs:
	@dev/cluster/build helm etcd kube-apiserver kube-controller-manager
	[ -n "$${KVFLEET_OPERATOR_BIN:-}" ] || $(RELEASE) -p kvfleet-operator
test-operator: fleet-programs ## test the operator under crashes at every write, namespace restores at every step, API faults (RUNS=200), an outage (OUTAGE=600 s) and random edits (EDITS=300); ONLY=crashes: one test
	KVFLEET_CRASH_ONE_IN=1 KVFLEET_RESTORE_ONE_IN=1 KVFLEET_RUNS=$(or $(RUNS),200) KVFLEET_OUTAGE_SECONDS=$(or $(OUTAGE),600) KVFLEET_EDITS=$(or $(EDITS),300) $(FLEET) --skip scale:: $(ONLY)
test-scale: fleet-programs ## measure the operator's memory, CPU, writes and latency (CLUSTERS=500 TENANTS=10000 FOREIGN=5000; IDLE=60 s)
	ulimit -n "$$(ulimit -Hn)"; KVFLEET_CLUSTERS=$(or $(CLUSTERS),500) KVFLEET_TENANTS=$(or $(TENANTS),10000) KVFLEET_FOREIGN=$(or $(FOREIGN),5000) KVFLEET_IDLE_SECONDS=$(or $(IDLE),60) $(FLEET) scale::

test-model: programs ## compare every read of three members with a model (KVFLEET_SEED=0, KVFLEET_SEEDS=1; SIZE=full: for 10 min)
	dev/cargo build --bin model-client
	$(call unless_quick,KVFLEET_SECONDS=600) dev/pytest tests/model --ignore=tests/model/lives --capture=no
# PREVIOUS is the directory of the programs from which lives upgrade. Without it, make builds those of the previous release.
test-lives: ## run random sequences of restores, moves, promotions and an upgrade under faults (SEED=1 SEEDS=1 STEPS=15 PARALLEL=6)
	$(if $(and $(KVNODE_BIN),$(KVBACKUP_BIN)),,dev/cargo build --bin kvnode --bin kvbackup)
	previous=$(if $(PREVIOUS),$(PREVIOUS)/kvnode,$$($(BUILD_PREVIOUS))) && KVFLEET_PREVIOUS=$${previous%/kvnode} \
	  $(foreach name,SEED SEEDS STEPS PARALLEL,$($(name):%=KVFLEET_$(name)=%)) dev/pytest tests/model/lives --capture=no --tb=short
# This seed has an upgrade, a restore that is sent again after its shard is removed, an interrupted round, and both promotions.
short-life:
	@$(MAKE) test-lives SEED=1111 SEEDS=1 STEPS=8
test-moves: programs ## test moves of tenants between shards, without Kubernetes
	dev/pytest tests/moves $(PYTHON_TIER)
test-redis: programs ## test the Redis port, also against a real Redis
	@dev/tool redis-7.0 redis-cli redis-benchmark redis_exporter > /dev/null
	dev/pytest tests/redis
test-redis-alone: programs
	dev/pytest tests/redis -m 'not needs_redis$(call if_quick, and not slow)'
test-redis-compared: programs ## run only the tests of the Redis port that need a real Redis
	dev/pytest tests/redis -m 'needs_redis$(call if_quick, and not slow)'
test-redis-libraries: programs ## test the Redis port with libraries from PyPI, npm, Go, Maven and Debian, also during a failover
	dev/pytest tests/redis/libraries
test-redis-migration: programs ## test the migration guide under load, and with Redis 6.2, Redis 8 and Valkey
	dev/pytest tests/redis/migration --capture=no
test-backups: programs ## test ambiguous restores, damaged objects, failing buckets and the standby
	$(call unless_quick,KVFLEET_FLIPS=200 KVFLEET_STALL_SECONDS=60 KVFLEET_INCREMENTS=500000 KVFLEET_TENANTS=1000) dev/pytest tests/backups -k 'not test_clouds' $(PYTHON_TIER)

test-clients: programs ## test the REST API, the Python client, the metrics page, and the stored data and backups of each release
	dev/pytest clients/tests tests/rest tests/metrics $(INTEROP_CLIENTS:%=--ignore=%) tests/compat/tests --ignore=tests/compat/tests/api

test-go: ## test the Go client with the race detector, also behind nginx, and the recipes and locks of all clients
	@dev/preflight rust python go nginx
	dev/cargo build --bin kvnode --example lock
	dev/pytest clients/go/tests
	dev/pytest tests/recipes --capture=no

test-cli: programs ## test kubectl kv against kvnode processes
	dev/pytest cli/tests/local --ignore=$(INTEROP_CLI)
test-cli-servers: programs ## test kubectl kv against an API server, its importers against other stores, and the console in Chromium
	@dev/preflight python api browser
	@dev/cluster/build helm kubectl kube-apiserver etcd
	dev/pytest cli/tests/{api,stores,browser}
test-cli-api: programs ## test kubectl kv against an API server
	@dev/cluster/build helm kubectl kube-apiserver etcd
	dev/pytest cli/tests/api
test-cli-kind: programs ## test kubectl kv and its documented examples on kind
	@$(CLUSTER_STEPS) cluster-up images load install probe s3
	@dev/cluster/run dev/pytest cli/tests/kind $(PYTHON_TIER)

test-compat-members: programs ## build the programs of 0.5.0 to 0.7.0, and test this version beside them and on their wrong digests and restores
	dev/pytest tests/compat/members

test-image: ## test the node image without Kubernetes, started as in docs/getting-started/install.md
	@. dev/cluster/env; choose_engine; ENGINE=$$engine KVNODE_IMAGE=localhost/kvfleet-node:dev dev/pytest tests/rest/test_image.py

test-push: ## test make push against a registry on loopback, and run the pulled images
	@dev/images/test
test-release: ## test the SBOMs and the packaged chart, and sign and verify with a local key and a registry on loopback
	@dev/cluster/build helm
	@dev/tool cosign docker-registry > /dev/null
	@$(HELM) dev/pytest tests/release
test-install: ## install the binaries from the packages and from a Git URL, the clients, and the plugin through krew, and use each
	@dev/preflight rust python go api disk=6
	@dev/test-install

test-arm64: ## cross-compile kvnode and kvbackup for arm64, and test them under emulation (needs root)
	@dev/images/arm64
test-cgroup-v2: ## test the podman node and the limits that a member reads under cgroup v2, in QEMU (needs root)
	@tests/cgroup-v2/run
check-macos: ## type-check the binaries for macOS on arm64, without linking them
	@dev/preflight rust python disk=3
	@dev/check-macos

# Three processes in network namespaces, under faults. Needs root. Each run prints its seed, and KVFLEET_SEED repeats it.
LONG_RUN = $(call if_long,KVNODE_BIN=$(BUILT)/release/kvnode KVBACKUP_BIN=$(BUILT)/release/kvbackup KVFLEET_ENFORCE_LIMITS=1)
# build_program PACKAGE,PROGRAM
build_program = $(or $(call if_long,$(RELEASE) -p $(1)),dev/cargo build) --bin $(2)
faults: ## kill, freeze and partition real processes, and cut their power (needs root; SIZE=long: for 90 min)
	@dev/preflight rust faults
	$(call build_program,kvfleet-node,kvnode)
	$(call build_program,kvfleet-backup,kvbackup)
	@$(LONG_RUN) $(TEST) --test faults -- $(or $(call if_long,--nocapture --test-threads=1),--test-threads=4) $(RUST_TIER)

# Two versions in one group: the last release of tests/compat/releases and this one. KVFLEET_SEED repeats a round.
UPGRADE := $(TEST) --test upgrade -- --nocapture --test-threads=1
upgrade: $(call if_long,test-upgrade-cluster) ## test an upgrade from the previous release (needs root; SIZE=long: ROUNDS=20, and on kind)
	@dev/preflight rust faults
	dev/cargo build --bin kvnode
	$(call if_long,$(call build_program,kvfleet-node,kvnode))
	$(LONG_RUN) $(ROUNDS:%=KVFLEET_UPGRADES=%) $(SECONDS:%=KVFLEET_MIXED_SECONDS=%) $(UPGRADE) $(RUST_TIER)
# On disk, also under dev/in-memory: a fault must be able to interrupt a flush.
# Each suite saturates two cores, so they run one after the other.
faults-and-upgrade:
	@TMPDIR=/tmp dev/steps --keep-going faults+previous-release upgrade
BUILD_PREVIOUS = dev/before "$$(awk 'END {print $$2}' tests/compat/releases)" debug kvbackup
previous-release:
	@$(BUILD_PREVIOUS)
test-upgrade-cluster: ## upgrade chart, operator and members from each release on kind (RELEASES=0.1.0: only that release)
	@$(CLUSTER_STEPS) cluster-up images load probe s3
	@for release in $(or $(RELEASES),$$(awk '/^[0-9]/ {print $$1}' tests/compat/releases)); do \
	  dev/images/build release "$$release"; \
	  KUBECONFIG="$(OWN_KUBECONFIG)" dev/cluster/load localhost/kvfleet-{operator,node}:"$$release"; \
	  [[ $$release = 0.[12].0 ]] || KUBECONFIG="$(OWN_KUBECONFIG)" dev/cluster/load localhost/kvfleet-backup:"$$release"; \
	  KVFLEET_ENFORCE_LIMITS=1 KVFLEET_RELEASE=$$release dev/cluster/run $(TEST) --test cluster_upgrade -- --nocapture; \
	done

test-simulation: ## run the deterministic cluster simulation (SEEDS=4, or 60 with SIZE=full; SEED=7: replay one seed)
	$(call if_quick,SEEDS=$(or $(SEEDS),4)) dev/expect-tests 1 $(TEST) --quiet --lib raft::tests::simulation:: -- --include-ignored --nocapture

test-lost-cluster: ## delete a temporary kind cluster, and recover its tenants in a new one from the bucket's files and the key
	@dev/preflight rust backup cluster disk=10
	dev/images/build
	dev/images/build probe
	dev/images/build s3
	@export CLUSTER=$(CLUSTER)-lost KUBECONFIG="$(KIND_CACHE)/$(CLUSTER)-lost.kubeconfig"; trap dev/cluster/down EXIT; \
	  dev/cluster/run $(TEST) --test lost_cluster -- --nocapture

test-soak: ## run REST and Redis load on kind with kills, moves and a backup, and check reads, memory and descriptors (MINUTES=60)
	$(TEST) --quiet --test soak --no-run
	@$(CLUSTER_STEPS) cluster-up images load install probe s3
	@KVFLEET_MINUTES=$(or $(MINUTES),60) dev/cluster/run $(TEST) --test soak -- --nocapture

# A debug build of kvnode is too slow for the background traffic. It would be an incident by itself.
test-incidents: ## stage eight incidents among ten tenants, and check that kubectl kv names each cause (needs root, cgroup v1 and an idle machine)
	@dev/preflight rust python api
	@dev/cluster/build kubectl kube-apiserver etcd
	$(if $(KVNODE_BIN),,$(RELEASE) -p kvfleet-node)
	$(if $(KUBECTL_KV_BIN),,dev/cargo build --bin kubectl-kv)
	KVNODE_BIN=$(or $(KVNODE_BIN),$(BUILT)/release/kvnode) dev/pytest tests/incidents --capture=no

test-argocd: ## test examples/argocd/health.lua with Argo CD on kind: sync waves, a late node, hibernation and promotions
	@dev/preflight rust python cluster
	@dev/tool argocd redis-7.0 > /dev/null
	@$(CLUSTER_STEPS) cluster-up images load install
	@dev/cluster/run dev/pytest tests/argocd

test-nodes: export KUBECONFIG = $(KIND_CACHE)/$(CLUSTER)-nodes.kubeconfig
test-nodes: ## test pod spreading, a drain and a lost node under load, on a temporary kind cluster of four nodes
	$(TEST) --quiet --test nodes --no-run
	@export CLUSTER=$(CLUSTER)-nodes; trap dev/cluster/down EXIT; \
	  WORKERS=3 $(MAKE) CLUSTER=$$CLUSTER cluster-up images load install probe && \
	  dev/cluster/run $(TEST) --test nodes -- --nocapture

probe: ## build and load the image of the e2e tests' client
	@dev/images/build probe
	@dev/cluster/load localhost/kvfleet-probe:dev
s3: ## build and load the image of the e2e tests' S3 server
	@dev/images/build s3
	@dev/cluster/load localhost/kvfleet-s3:dev

test-mutations: ## apply each mutant in tests/mutants and expect its test to fail (MUTANTS='name …': only those)
	@dev/cluster/build helm
	@$(HELM) dev/cargo run mutations $(MUTANTS)
