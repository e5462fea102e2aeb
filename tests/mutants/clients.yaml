name: client-reads-revision-zero-without-a-tag
proves: the client never returns a record without its revision
file: clients/rust/src/data/records.rs
find: "revision: record_revision(&response)?,"
replace: "revision: record_revision(&response).unwrap_or(0),"
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::records"]
---
name: client-refreshes-a-session-once-per-clone
proves: clones of the Rust client share one refresh of their session
file: clients/rust/src/data/session.rs
find: if *self.access_token() != *stale {
replace: if stale.is_empty() {
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::token::clones_share"]
---
name: client-takes-a-short-export-for-complete
proves: the client fails an export that has fewer records than its last line counts
file: clients/rust/src/data/export_lines.rs
find: Some(parse_end(&line)?);
replace: Some(parse_end(&line)?.min(self.received));
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::transfer"]
---
name: client-trusts-a-removed-ca
proves: the Rust client follows changes of its CA file
file: clients/rust/src/data/trust.rs
find: self.file.as_ref().and_then(|file| self.replace(&fs::read(file).ok()?))
replace: self.file.as_ref().and_then(|file| self.replace(&fs::read(file.with_extension("old")).ok()?))
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::tls"]
---
name: operator-calls-members-without-the-lease
proves: no write is sent to a member without the Lease
file: clients/rust/src/admin.rs
find: |2-
  fence.time_to_write().ok_or(Error::Fenced)?
replace: |2-
  fence.time_to_write().unwrap_or(TIMEOUT)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::admin_clients::tests::"]
---
name: an-export-with-a-lost-line-succeeds
proves: kubectl kv export fails if fewer records arrive than the member sent
file: clients/rust/src/data/export_lines.rs
find: self.sent == Some(self.received)
replace: self.sent >= Some(self.received)
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::export_lines"]
---
name: rust-import-drops-the-timestamp
proves: a record that the Rust client copies keeps its timestamp
file: clients/rust/src/data/scan.rs
find: "timestamp: wire.timestamp,"
replace: "timestamp: wire.timestamp.filter(String::is_empty),"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, conformance, --, "results::record_from_an_export"]
---
name: any-refusal-settles-an-unknown-outcome
proves: a refusal that may precede the lookup of the idempotency key does not show that an earlier attempt had no effect
file: clients/rust/src/data/retry.rs
find: VERDICTS.contains(&problem.code)
replace: "!problem.retryable"
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::retry"]
---
name: rust-slot-repeats-its-sequence
proves: each write of the Rust client gets a higher sequence than the last write of its slot
file: clients/rust/src/data/slots.rs
find: "sequence: last + 1,"
replace: "sequence: last.max(1),"
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::add_with_unknown_outcome"]
---
name: rust-mirror-goes-back-with-a-lagging-member
proves: the Rust mirror shows no state that is older than the start of its stream
file: clients/rust/src/data/mirror.rs
find: if revision < stream.min_revision
replace: if revision < stream.min_revision.min(1)
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::mirror_skips"]
---
name: rust-lock-waiters-compete
proves: only one waiter of a Rust client sends requests for a lock
file: clients/rust/src/data/lock.rs
find: let mut outage = self.lock_queues.enter(key).await;
replace: let mut outage = std::mem::take(&mut *self.lock_queues.enter(key).await);
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, conformance, --, "locks::waiters_of_one_client"]
