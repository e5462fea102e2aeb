# The test suites and benchmarks. CONTRIBUTING.md says which tier runs each.
# All debug builds go through dev/cargo, which selects the whole workspace. So the name of a test binary must be unique in the workspace.

# Cross toolchains and conda set SIZE to the path of size(1), which is ignored.
REQUESTED_SIZE := $(strip $(or $(filter-out %size,$(SIZE)),$(KVFLEET_SIZE)))
$(if $(filter __ _quick_ _full_,_$(REQUESTED_SIZE)_),,$(error the test size is "$(REQUESTED_SIZE)": use SIZE=quick or SIZE=full))
export override KVFLEET_SIZE := $(or $(REQUESTED_SIZE),quick)
t test-mutations bench: export override KVFLEET_SIZE = $(or $(REQUESTED_SIZE),full)
if_quick = $(if $(filter quick,$(KVFLEET_SIZE)),$(1),$(2))

ifeq ($(OPTIMIZE),yes)
export KVNODE_BIN ?= $(BUILT)/release/kvnode
export KVBACKUP_BIN ?= $(BUILT)/release/kvbackup
endif

TOGETHER = $(MAKE) --jobs --keep-going --output-sync
# Wall-clock limits hold only for a test that runs alone.
ALONE = $(filter-out 0,$(KVFLEET_ENFORCE_LIMITS))
NEXTEST = dev/cargo nextest $(call if_quick,,--profile full --run-ignored all) $(if $(ALONE),--no-capture)
# cargo_test BINARIES,THREADS: for the suites whose tests share a lock or a long preparation in one process.
cargo_test = dev/cargo test --no-fail-fast $(addprefix --test ,$(1)) -- $(call if_quick,,--include-ignored) \
	--test-threads=$(if $(ALONE),1,$(2)) $(if $(ALONE)$(filter 1,$(2)),--nocapture)
# pytest MARKERS: see pytest.ini.
pytest = dev/pytest $(call if_quick,-o faulthandler_timeout=1200) -m '$(1)$(call if_quick, and not slow)'
PREVIOUS_KVNODE = dev/before "$$(awk 'END {print $$2}' tests/compat/releases)" debug kvbackup

t: ## run the library tests whose names contain T, for example make t T=log:: (IN=node/state: compile only that crate)
	$(if $(IN),$(if $(wildcard $(IN)/src/lib.rs),,$(error IN is "$(IN)": use the folder of a library crate, such as node/state)))
	@$(if $(IN),KVFLEET_CRATE=$(IN)) $(NEXTEST) --ignore-default-filter --lib $(T)
test: ## run test-rust and test-python together; needs no root or cluster
	@dev/preflight rust python disk=10
	dev/cargo nextest --tests --no-run
	@$(MAKE) build
	@echo "Running the Rust and Python tests. Each prints its results when it ends."
	@dev/in-memory $(TOGETHER) --assume-old=build test-rust test-python
test-rust: build ## run the Rust tests that need only loopback (ARGS=filter)
	$(NEXTEST) --tests $(ARGS)
	$(if $(ARGS),,dev/cargo test --quiet --doc | grep -Ev '^$$|^running 0 tests|ok. 0 passed')
# The README lists what make test needs, so its tests must not install other programs.
test-python: export KVFLEET_NO_TOOLS = 1
test-python: build ## test the REST and Redis ports, backups, moves, the plugin, the Python client and each release's data (ARGS=path)
	dev/cargo build --bin model-client
	$(call pytest,not (interop or api or apps or lives or image)) $(if $(ALONE),,--numprocesses=4) $(ARGS)
test-clients: build ## test the Go client with the race detector, and the recipes and locks of all clients
	@dev/preflight python go nginx
	dev/cargo build --example lock
	dev/pytest clients/go/tests tests/recipes

integration: build ## run test-fleet and test-api together
	@dev/preflight python go api interop
	@dev/cluster/build helm kubectl kube-apiserver kube-controller-manager etcd
	dev/cargo build --test fleet --test integration --test chart --bin secret-client
	@$(TOGETHER) --assume-old=build test-fleet test-api
test-fleet: build ## test the operator with Kubernetes' controllers and simulated members (ARGS=filter)
	@dev/cluster/build helm
	$(HELM) $(call cargo_test,fleet,4) $(ARGS)
test-api: build ## test the operator, the chart, access control and the released manifests against an API server
	@dev/cluster/build helm kubectl
	dev/cargo build --bin secret-client
	dev/cluster/api-server run $(call cargo_test,integration chart,6)
	dev/cluster/api-server run dev/pytest tests/compat/tests/api
	$(call pytest,not apps) tests/access

# Three processes in network namespaces. Their data is on disk, because a fault must be able to interrupt a flush.
faults: build ## kill, freeze and partition real processes, and cut their power (needs root; ARGS=filter)
	@dev/preflight faults
	$(call cargo_test,faults,4) $(ARGS)
upgrade: build ## test an upgrade from the previous release, and a rollback (needs root)
	@dev/preflight faults
	$(call cargo_test,upgrade,1) $(ARGS)
test-compat: build ## test beside members of 0.5.0 to 0.7.0 (RELEASES='0.1.0 0.7.0' or all: also upgrade those on kind)
	dev/pytest tests/compat/members
	$(if $(RELEASES),dev/cluster/upgrade $(RELEASES))
test-simulation: ## run the deterministic simulation of a Raft group (KVFLEET_SEED=7: replay one seed)
	$(NEXTEST) --ignore-default-filter --lib $(call if_quick,--run-ignored all) --success-output=immediate raft::tests::simulation::
test-lives: build ## run random sequences of restores, moves, promotions and an upgrade under faults
	previous=$$($(PREVIOUS_KVNODE)); KVFLEET_PREVIOUS=$${previous%/kvnode} dev/pytest tests/model/lives --capture=no --tb=short
fuzz: ## fuzz each parser for a few seconds (ARGS='patch cursor': only those)
	@dev/preflight rust fuzz
	@tests/fuzz/run $(ARGS)
test-mutations: ## apply each mutant in tests/mutants and expect its test to fail (ARGS='name …': only those)
	@dev/cluster/build helm
	@$(HELM) dev/cargo run mutations $(ARGS)

test-interop: build ## test with other projects' programs: Redis, nginx, S3 and Azure servers, an API server, other stores and Chromium
	@dev/preflight python interop api browser
	@dev/cluster/build helm kubectl kube-apiserver etcd
	@dev/tool nginx versitygw age age-keygen > /dev/null
	dev/cargo nextest --tests --ignore-default-filter --run-ignored all interop_
	$(call pytest,interop and not apps)
	dev/pytest cli/tests/{api,stores,browser} tests/incidents/test_verdicts.py
# These have large backlogs, for which a debug build is too slow.
test-apps: build ## run libraries and applications on the Redis port, and migrate from Redis (ARGS='-k celery')
	@dev/preflight python go maven sidekiq
	$(RELEASE) -p kvfleet-node
	KVNODE_BIN=$(BUILT)/release/kvnode dev/pytest tests/redis -m apps $(ARGS)
test-packaging: build images ## test the images, make push, the release scripts, the OpenAPI document and each way to install
	@dev/preflight python go api disk=6
	@dev/cluster/build helm
	@dev/tool cosign docker-registry > /dev/null
	. dev/cluster/env; choose_engine; ENGINE=$$engine KVNODE_IMAGE=localhost/kvfleet-node:dev dev/pytest -m image
	dev/images/test
	$(HELM) dev/pytest tests/release
	dev/lint-openapi
	dev/test-install

TEST_IMAGES := probe s3
test-cluster: export override KUBECONFIG = $(OWN_KUBECONFIG)
test-cluster: ## create the kind cluster, and install freshly built images, with the tests' client and S3 server
	@$(MAKE) -j1 cluster-up images load install
	@for image in $(TEST_IMAGES); do dev/images/build $$image; dev/cluster/load localhost/kvfleet-$$image:dev; done
SMOKE_TESTS = keys::tenant_serves_put_get_and_delete failover::killed_primary_loses_no_writes rollouts::members_restart_on_request \
	guides::a_wrong_delete_is_undone_while_another_tenant_is_served uninstalling_the_operator_leaves_data_alone
smoke: build ## run the main e2e tests on kind: keys, failover, rollout, restore and uninstall
	@$(MAKE) test-cluster TEST_IMAGES=probe
	dev/cluster/run $(NEXTEST) --test e2e --test uninstall -- --exact $(SMOKE_TESTS)
E2E_SUITES = $(filter-out nodes cluster_upgrade lost_cluster soak,$(shell dev/crates --tests e2e))
e2e: build test-cluster ## run the end-to-end tests on kind (ARGS=filter; SUITES=soak: that binary of e2e/tests)
	dev/cluster/run $(NEXTEST) $(addprefix --test ,$(or $(SUITES),$(E2E_SUITES))) $(ARGS)
	$(if $(SUITES)$(ARGS),,dev/cluster/run $(call pytest,not apps) cli/tests/kind)
# temporary_cluster NAME: makes the rest of the command use a cluster that is deleted afterwards.
# Such a line calls make by its name, because even a dry run would execute a line with $(MAKE).
temporary_cluster = export CLUSTER=$(CLUSTER)-$(1) KUBECONFIG="$(KIND_CACHE)/$(CLUSTER)-$(1).kubeconfig"; trap dev/cluster/down EXIT
test-disasters: export override OPTIMIZE = yes
test-disasters: ## lose a node of four under load, and then a whole cluster, on temporary kind clusters
	@dev/preflight rust backup cluster disk=10
	status=0; \
	($(call temporary_cluster,nodes); WORKERS=3 make CLUSTER=$$CLUSTER e2e SUITES=nodes) || status=1; \
	($(call temporary_cluster,lost); dev/cluster/run $(call cargo_test,lost_cluster,1)) || status=1; \
	exit $$status

# The cluster is temporary, because even an idle one would slow the other suites, and a container keeps the fault tests' disks mounted.
test-all: ## run the checks of CI with SIZE=full, and the other suites that CONTRIBUTING.md lists for it
	@dev/preflight rust python verify interop fuzz faults api browser maven sidekiq cluster disk=25
	status=0; \
	make -j1 --keep-going SIZE=full verify test test-clients integration faults upgrade test-compat test-simulation test-lives fuzz \
	  test-interop test-apps || status=1; \
	KVFLEET_KUBERNETES=newest make SIZE=full integration || status=1; \
	KVFLEET_KUBERNETES=newest dev/pytest cli/tests/api || status=1; \
	$(call temporary_cluster,all); \
	make -j1 --keep-going SIZE=full OPTIMIZE=yes CLUSTER=$$CLUSTER test-packaging e2e || status=1; \
	exit $$status

BREADTH = KVNODE_BIN=$(BUILT)/release/kvnode KUBECTL_KV_BIN=$(BUILT)/release/kubectl-kv BENCH_CLIENT_BIN=$(BUILT)/release/bench-client \
	dev/pytest --python -m bench.breadth
# Each program is built alone, so that it has the features of its image. Only the benchmarks that need etcd, Redis or Kvrocks fetch them.
bench: BENCH_ARGS = $(or $(ARGS),all)
bench: if_bench = $(if $(filter $(1),$(subst =, ,$(BENCH_ARGS))),$(2))
bench: ## compare kvfleet with etcd and Redis (ARGS=breadth: the cost of every operation; ARGS=--help lists the others)
	$(RELEASE) -p kvfleet-node --bin kvnode
	$(RELEASE) -p kvfleet-bench --bin $(or $(call if_bench,breadth,bench-client),kvbench)
	$(call if_bench,breadth,$(RELEASE) -p kvfleet-cli --bin kubectl-kv)
	$(call if_bench,backup moves,$(RELEASE) -p kvfleet-backup --bin kvbackup)
	$(call if_bench,all compare zones etcd,dev/cluster/build etcd)
	$(call if_bench,all compare zones redis,dev/tool redis-server > /dev/null)
	$(if $(filter redis,$(firstword $(BENCH_ARGS))),dev/tool redis-benchmark kvrocks > /dev/null)
	$(or $(call if_bench,breadth,$(BREADTH)),$(BUILT)/release/kvbench) $(filter-out breadth,$(BENCH_ARGS))
