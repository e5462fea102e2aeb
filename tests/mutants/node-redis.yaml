name: a-redis-key-is-not-admitted
proves: every key of a command or script passes the rules
file: node/src/redis/executor/keyspace.rs
find: "admit(Keys::Prefix(\"\")).is_ok()"
replace: "true"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, rules_cover]
---
name: a-redis-writer-reads
proves: a command that reveals a value needs the scope read
file: node/src/redis/executor/keyspace.rs
find: "(Verb::Modify, &mut self.modifies_all)"
replace: "(Verb::Put, &mut self.modifies_all)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, scopes_and_access]
---
name: a-redis-connection-changes-its-tenant
proves: AUTH cannot give one tenant's token another tenant's executor
file: node/src/redis/connection/session.rs
find: "principal.claimed_id() == self.principal.claimed_id()"
replace: "principal.claimed_id() >= self.principal.claimed_id()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, only_a_token]
---
name: a-subscription-is-not-admitted
proves: channels pass the rules
file: node/src/redis/connection/session/subscriptions.rs
find: "Verb::Get"
replace: "Verb::Whoami"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, rules_cover]
---
name: a-redis-round-checks-no-revision
proves: a round does not overwrite a concurrent REST write
file: node/src/redis/executor/overlay/plan.rs
find: "Condition::Revision(revision)"
replace: "Condition::Present"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, concurrent_increments]
---
name: a-redis-round-reads-without-a-barrier
proves: a round without changes is confirmed by a quorum
file: node/src/redis/executor/task.rs
find: "self.round(point, Basis::LatestView, None)"
replace: "self.round(point, if may_write { Basis::Barrier } else { Basis::LatestView }, None)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, without_a_quorum]
---
name: an-unknown-redis-outcome-invites-a-retry
proves: a write that may be applied is not reported with TRYAGAIN
file: node/src/redis/outcome.rs
find: "\"ERR outcome unknown:\""
replace: "\"TRYAGAIN\""
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, without_a_quorum]
---
name: a-failed-unit-keeps-its-changes
proves: a command or transaction that a limit stops applies nothing
file: node/src/redis/executor/round.rs
find: "round.overlay.has_unit_written()"
replace: "(round.overlay.has_unit_written() && round.units == 0)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, a_limit_fails]
---
name: a-failed-unit-publishes
proves: a refused transaction sends no message
file: node/src/redis/executor/round.rs
find: "round.effects.truncate(effects)"
replace: "round.effects.reserve(effects)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, messages_are_sent]
---
name: watch-misses-a-deleted-key
proves: WATCH detects a key that was created and deleted
file: node/src/redis/watches.rs
find: "writes.fetch_add(1, Relaxed)"
replace: "writes.fetch_add(0, Relaxed)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, watch_sees]
---
name: flushdb-deletes-other-databases
proves: FLUSHDB of database 0 keeps the others
file: node/src/redis/executor/flush.rs
find: "database_of(key) == 0"
replace: "database_of(key) < 16"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, many_keys]
---
name: plain-redis-survives-required-tls
proves: the Redis port obeys the TLS mode
file: node/src/redis/connection/port.rs
find: "self.data.auth.tls_mode() == TlsMode::Required"
replace: "self.data.auth.tls_mode() > TlsMode::Required"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, external_tokens]
---
name: watch-misses-rest
proves: a transaction fails if REST has created and deleted a watched key
file: node/src/redis/executor/unit.rs
find: "(revision == Some(0))"
replace: "revision.is_none()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_records.py, -k, watch_sees]
---
name: a-later-blocked-pop-is-woken-first
proves: blocked pops are served in order of arrival
file: node/src/redis/executor/blocked.rs
find: ".tickets).copied()"
replace: ".tickets).rev().copied()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, after_a_slow_push]
