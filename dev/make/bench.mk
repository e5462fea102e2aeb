# The benchmarks: `make bench NAME=x` runs benchmark-x.
BENCHMARKS := $(shell sed -nE 's/^benchmark-([a-z-]+):.*/\1/p' dev/make/bench.mk | sort -u)
# Some systems set NAME in the environment to the host name.
BENCHMARK := $(or $(if $(filter command,$(origin NAME)),$(NAME),$(filter $(BENCHMARKS),$(NAME))),suite)
bench: $(if $(filter-out $(BENCHMARKS),$(BENCHMARK)),unknown-benchmark,$(BENCHMARK:%=benchmark-%)) ## compare kvfleet with etcd and Redis (NAME=…: another benchmark of make help-all)
unknown-benchmark:
	$(error NAME is "$(NAME)": use one of $(BENCHMARKS))
benchmark-%: export override OPTIMIZE = yes
benchmark-%: export override KVFLEET_SIZE = $(FULL_BY_DEFAULT)
kvbench:
	$(RELEASE) -p kvfleet-node --bin kvnode
	$(RELEASE) -p kvfleet-bench --bin kvbench

# Any other load on the machine affects the results. The cargo benches run first, because they need an idle disk.
benchmark-suite: kvbench ## compare kvfleet with etcd and Redis, and measure the log, point reads and access control; prints tables and writes target/bench.json
	@dev/tool redis-server > /dev/null
	@dev/cluster/build etcd
	@mkdir -p target
	cargo bench --locked -p kvfleet-node --bench log -- $(BUILT) --json $(abspath target/bench-log.json)
	cargo bench --locked -p kvfleet-node --bench reads -- $(BUILT) --json $(abspath target/bench-reads.json)
	$(BUILT)/release/kvbench all --log target/bench-log.json --point-reads target/bench-reads.json --output target/bench.json
	$(BUILT)/release/kvbench access
benchmark-passwords: kvbench ## compare requests with a password and with a token, on both ports (ARGS='--rounds 40')
	$(BUILT)/release/kvbench access --parts passwords $(ARGS)
benchmark-backup: kvbench ## measure a full copy and a restore of RECORDS=1000000, their effect on writes, and the writes lost with a cluster
	$(RELEASE) -p kvfleet-backup --bin kvbackup
	$(BUILT)/release/kvbench backup --records $(or $(RECORDS),1000000)
benchmark-standby: ## measure a standby's lag, promotion and memory, and a restore into several shards (ARGS='--only lag --interval 1s')
	[ -n "$${KVNODE_BIN:-}" ] || $(RELEASE) -p kvfleet-node --bin kvnode
	[ -n "$${KVBACKUP_BIN:-}" ] || $(RELEASE) -p kvfleet-backup --bin kvbackup
	KVNODE_BIN=$${KVNODE_BIN:-$(BUILT)/release/kvnode} KVBACKUP_BIN=$${KVBACKUP_BIN:-$(BUILT)/release/kvbackup} \
	  dev/pytest --python -m backups.standby.benchmark $(ARGS)
benchmark-moves: kvbench ## measure the duration of moves, their pause of writes, and the latency afterwards (ARGS='--parts pause --moves 20')
	$(RELEASE) -p kvfleet-backup --bin kvbackup
	$(BUILT)/release/kvbench moves $(ARGS)
benchmark-large: kvbench ## measure a member whose data exceeds its memory (needs root; ARGS='--only new-keys --keep target/large')
	$(BUILT)/release/kvbench large $(ARGS)
benchmark-bulk: kvbench ## measure restores, moves and imports, optionally beside those of BEFORE=commit (ARGS='--only move')
	$(RELEASE) -p kvfleet-backup --bin kvbackup
	$(BUILT)/release/kvbench bulk $(if $(BEFORE),--baseline "$$(dev/before $(BEFORE) release kvbackup)") $(ARGS)
benchmark-commits: kvbench ## compare the puts and gets of this checkout with those of BEFORE=commit
	@before=$$(dev/before $(or $(BEFORE),HEAD~1) release); for load in puts gets any; do echo "== $$load"; $(BUILT)/release/kvbench commits $$load $$before $(BUILT)/release/kvnode; done
benchmark-migration: ## measure the time and peak memory of migrating data of release 0.1.0 (RECORDS=1000000)
	[ -n "$${KVNODE_BIN:-}" ] || $(RELEASE) -p kvfleet-node --bin kvnode
	@old=$${KVFLEET_KVNODE_0_1_0:-$$(dev/before "$$(awk '$$1 == "0.1.0" {print $$2}' tests/compat/releases)" release)} && \
	  dev/cargo run kvbench migration --records $(or $(RECORDS),1000000) --directory $(BUILT) "$$old" "$${KVNODE_BIN:-$(BUILT)/release/kvnode}"
benchmark-isolation: kvbench ## measure a light tenant's latency beside each kind of busy neighbour (needs root; ARGS='--only counts --seconds 5')
	$(BUILT)/release/kvbench isolation $(ARGS)
benchmark-neighbours: kvbench ## measure a hot key, mass expiry, and export and import beside other load
	$(BUILT)/release/kvbench neighbours $(ARGS)
benchmark-redis: kvbench ## compare the Redis port with Redis, Kvrocks and REST (ARGS='--only set,incr --seconds 5')
	@dev/tool redis-server redis-benchmark kvrocks > /dev/null
	$(BUILT)/release/kvbench redis $(ARGS)
benchmark-zones: kvbench ## compare both ports with etcd and Redis, with a delay between members and slow flushes (needs root; ARGS='--only gets')
	@dev/cluster/build etcd && dev/tool redis-server > /dev/null
	$(BUILT)/release/kvbench zones $(ARGS)
benchmark-collections: kvbench ## compare large Redis collections with small ones (ARGS='--only log,latency --elements 100000')
	$(BUILT)/release/kvbench collections $(ARGS)
benchmark-queues: ## compare the jobs per second of BullMQ and Celery with those on Redis (ARGS='--only bullmq --rounds 5')
	$(RELEASE) -p kvfleet-node --bin kvnode
	KVNODE_BIN=$(BUILT)/release/kvnode dev/pytest --python -m tests.redis.libraries.benchmark $(ARGS)
benchmark-large-values: ## measure peak memory and a neighbour's p99 while 20 Redis clients write values of 8 MiB (ARGS='--seconds 60')
	$(RELEASE) -p kvfleet-node --bin kvnode
	KVNODE_BIN=$(BUILT)/release/kvnode dev/pytest --python -m tests.redis.large_values_benchmark $(ARGS)
benchmark-rollouts: ## measure the time to Ready, and RUNS=20 rolling restarts under load
	@$(CLUSTER_STEPS) cluster-up images load install probe
	@dev/cluster/run dev/cargo run rollouts --runs $(or $(RUNS),20)

benchmark-failover: ## measure the gap in writes when the primary's pod is deleted, and when its process is killed
	@$(CLUSTER_STEPS) cluster-up images load install probe
	@dev/cluster/run dev/cargo run failover

# Test scenarios with their wall-clock limits enforced (docs/internals/contributing/benchmark.md, "Wall-clock limits").
ONE_AT_A_TIME := -- --include-ignored --nocapture --test-threads=1
benchmark-limits benchmark-limits-cluster: export KVFLEET_ENFORCE_LIMITS = 1
benchmark-limits: ## enforce the wall-clock limits of the unit, process, client, fault, upgrade and integration tests (needs root)
	@dev/preflight rust faults api
	$(RELEASE) -p kvfleet-node --bin kvnode
	dev/cargo build --bin kvbackup
	$(TEST) --lib --test process $(ONE_AT_A_TIME) --skip raft::tests::simulation::
	dev/pytest tests/rest/test_hostile.py
	KVNODE_BIN=$(BUILT)/release/kvnode $(TEST) --test faults --test upgrade $(ONE_AT_A_TIME)
	@dev/cluster/build helm
	@dev/cluster/api-server run $(TEST) --test integration $(ONE_AT_A_TIME) cluster:: status::
benchmark-limits-cluster: ## enforce the wall-clock limits of the e2e tests on kind
	@$(CLUSTER_STEPS) cluster-up images load install probe s3
	@dev/cluster/run $(TEST) --test e2e --test operator_handover $(ONE_AT_A_TIME)

benchmark-tenants: ## measure 1,000 new Tenants, edits while another cluster has no quorum, and 50 namespace deletions (ONLY=edits: one part)
	@$(CLUSTER_STEPS) cluster-up images load install probe
	@dev/cluster/run dev/cargo run tenants $(or $(ONLY),thousand edits namespaces uninstalled)

benchmark-promotion: ## measure the time from the forced promotion of a standby until the last of TENANTS=1000 serves, on kind
	@$(CLUSTER_STEPS) cluster-up images load install probe s3
	@dev/cluster/run dev/cargo run tenants promotion --tenants $(or $(TENANTS),1000)

benchmark-endurance: ## measure the operator's writes under load, and an API server outage, for 10 min each (ONLY=outage: one part)
	@$(CLUSTER_STEPS) cluster-up images load install probe
	@dev/cluster/run dev/cargo run endurance $(or $(ONLY),writes outage)

benchmark-cli: ## measure export, import, status beside a dead node, and the console (ONLY=transfer: one part)
	@dev/preflight rust python api browser cluster
	@$(CLUSTER_STEPS) cluster-up images load install cli
	@KUBECTL_KV_BIN=$(BUILT)/release/kubectl-kv KVNODE_BIN=$(BUILT)/release/kvnode \
	  KVFLEET_ENFORCE_LIMITS=1 dev/cluster/run dev/pytest cli/tests/bench --capture=no $(if $(ONLY),-k '$(ONLY)')
benchmark-volume-loss: ## measure the time from the loss of a pod and its volume to full redundancy, on kind
	@$(CLUSTER_STEPS) cluster-up images load install probe
	@KVFLEET_ENFORCE_LIMITS=1 dev/cluster/run $(TEST) --test e2e volumes::deleted_claims -- --nocapture
