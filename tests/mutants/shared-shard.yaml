name: a-slow-disk-throttles-writers
proves: time in the disk does not count as a wait
file: node/core/src/limits/scheduler/throttle.rs
find: "2 * *floor"
replace: "NEGLIGIBLE"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'scheduler::throttle']
---
name: light-writes-excuse-a-large-one
proves: light writers go ahead of a large write, however many they are
file: node/core/src/limits/scheduler/throttle.rs
find: "credit.min(MAX_COVERED_COST)"
replace: "credit.max(MAX_COVERED_COST)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, 'scheduler::throttle']
---
name: a-heavy-writer-throttles-itself
proves: only the waits of light tenants count
file: node/core/src/limits/scheduler/account.rs
find: "usage.debt <= LIGHT_BURST && usage.write_debt <= WRITE_BURST"
replace: "usage.debt <= LIGHT_BURST"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, only_a_light_tenant]
---
name: expiry-has-one-queue
proves: tenants take turns in a mass expiry
file: node/core/src/raft/maintenance/sweep/turns.rs
find: "found.tenant != head.tenant &&"
replace: "found.tenant == head.tenant &&"
check: [dev/pytest, tests/redis/test_neighbours.py, -k, overtakes]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: all-scripts-may-be-large
proves: the memory of all children together is bounded
file: node/src/lua/memory.rs
find: "> Some(SMALL_BYTES)"
replace: "> Some(100 * SMALL_BYTES)"
check: [dev/pytest, tests/redis/test_neighbours.py, -k, take_turns]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: shedding-ignores-tenants
proves: the tenant with most connections loses first
file: node/core/src/net/connections/limiter.rs
find: "_ => (count, is_heavy),"
replace: "_ => (1, is_heavy),"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, tenant_with_most]
---
name: a-slow-login-is-shed-first
proves: a tenant's idle connections do not displace the login of another tenant on a busy member
file: node/core/src/net/connections/limiter.rs
find: "ShedClass::New | ShedClass::Silent if"
replace: "ShedClass::New if"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, slow_login_outlasts]
---
name: a-burst-of-connections-displaces-an-unread-request
proves: a full port reads a request that has arrived before it sheds the connection
file: node/core/src/net/connections/limiter.rs
find: "self.permits.available_permits() == 0"
replace: "self.permits.available_permits() == usize::MAX"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, request_in_the_backlog]
---
name: socket-buffers-have-no-budget
proves: unread input is bounded for all connections together
file: node/core/src/net/connections/limiter/memory.rs
find: "requests / 4 * 3"
replace: "requests * 100"
prepare: [[dev/cargo, build, --bin, kvnode]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, careless]
minutes: 10
---
name: send-buffers-grow-freely
proves: a stalled subscriber holds little of the kernel's memory
file: node/core/src/net/connections/buffers.rs
find: "lowat(UNSENT_BYTES)"
replace: "lowat(1_000 * UNSENT_BYTES)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, kernel_takes_little_output]
