name: a-batch-is-admitted-without-its-keys
proves: every key of a write is checked once its body is parsed
file: node/core/src/app/operations.rs
find: "Keys::Write(write)"
replace: "Keys::InBody"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-cached-row-outlives-a-revocation
proves: a token's cached row is read again after any revocation in its tenant
file: node/core/src/app/principal.rs
find: "revocations != view.revocations(self.id)"
replace: "revocations > view.revocations(self.id)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::accounts::token_is_shown"]
---
name: a-condition-reads-any-key
proves: a condition needs a scope on its key
file: node/core/src/app/action.rs
find: "if !permissions.allows(Scope::Write, &check.key) {"
replace: "if check.key.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-delete-is-admitted-as-a-read
proves: a request is admitted only for its own verb
file: node/core/src/app/action.rs
find: "matches!(self, Verb::Put | Verb::Modify | Verb::Delete)"
replace: "matches!(self, Verb::Put | Verb::Modify)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::access"]
---
name: a-feed-ignores-its-prefix
proves: a feed needs permission on its prefix
file: node/core/src/app/feed.rs
find: "Keys::Prefix(prefix)"
replace: "if prefix.contains('\\0') { Keys::Prefix(prefix) } else { Keys::InBody }"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-feed-outlives-its-token
proves: a stream ends when its token expires or its key is removed
file: node/core/src/app/admission.rs
find: "principal.credential().check_current().map_err(failure::unauthenticated)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::feed_ends"]
---
name: a-feed-skips-a-restore
proves: no feed continues across a restore as if nothing had changed
file: node/core/src/app/feed.rs
find: if revision < restored.revision =>
replace: if revision == u64::MAX =>
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::restores"]
---
name: a-get-reports-an-unrecorded-expiry
proves: a linearizable get reports an expiry only after the log has recorded it
file: node/core/src/app/read.rs
find: ".is_some() && options.consistency == Consistency::Linearizable {"
replace: ".is_some() && options.consistency == Consistency::Leader {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::expiry"]
---
name: a-partial-batch-is-not-applied
proves: a failure after the first slice has an unknown outcome
file: node/core/src/app/sliced.rs
find: "prefix.iter().any(Result::is_ok)"
replace: "prefix.iter().any(Result::is_err)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::slices::failure_after"]
---
name: a-patch-overwrites-a-concurrent-write
proves: a patch is computed again if the record changed after it was read
file: node/core/src/app/operations.rs
find: |2-
                condition: Condition::Revision(current),
replace: |2-
                condition: Condition::None,
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::updates"]
---
name: a-put-outlives-its-token
proves: a token that lapses during an upload does not write
file: node/core/src/app/write.rs
find: "self.admit_part(admission.principal(), action, deadline).await?;"
replace: "let _ = action;"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::request_cost::put_is_refused"]
---
name: a-refresh-token-is-admitted-for-data
proves: a refresh token only renews or ends its session
file: node/core/src/app/admission.rs
find: "principal.is_refresh_token() && action.verb != Verb::Session"
replace: "principal.is_refresh_token() && action.verb == Verb::DryRun"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-removed-grant-comes-back
proves: the token of a removed grant stays invalid when a grant of that name is added again
file: node/core/src/app/principal.rs
find: "grant.revision == *revision"
replace: "grant.revision >= *revision"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::grant_edits"]
---
name: a-revoked-feed-gets-shared-events
proves: access is checked before each page, also if its events are already encoded
file: node/core/src/app/feed.rs
find: "self.check_access().await?;"
replace: "if page.changes.is_empty() { self.check_access().await?; }"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::shared_feeds::shared_events_stay_within"]
---
name: a-slice-ends-its-range-delete
proves: a range delete hides its records until the last slice
file: node/core/src/app/reclaim/reap.rs
find: "hidden.keys.first().or(hidden.next.as_ref()).cloned()"
replace: "hidden.next.clone()"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::slices::sliced_range"]
---
name: a-slice-evicts-its-own-batch
proves: no slice evicts a record that its batch names
file: node/core/src/app/sliced.rs
find: "&slice, whole,"
replace: "&slice, &slice,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::slices::slice_evicts"]
---
name: a-stale-member-reports-no-changes
proves: a member without a leader does not report that there are no changes
file: node/core/src/app/feed.rs
find: "if age <= MAX_STALENESS.max("
replace: "if age.min(MAX_STALENESS) <= MAX_STALENESS.max("
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "reads::member_without_leader_closes_its_feeds"]
---
name: a-token-opens-a-neighbour
proves: a credential gives access only to its own tenant
file: node/core/src/app/admission.rs
find: "action.tenant != principal.claimed_name() {"
replace: "action.tenant.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: a-user-changes-another-user
proves: a user who is not an admin changes no other user
file: node/core/src/app/accounts.rs
find: "user == name)"
replace: "user.len() == name.len())"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::accounts::user_changes"]
---
name: a-user-changes-their-own-rules
proves: only an admin changes permissions
file: node/core/src/app/accounts/users.rs
find: "if change.permissions.is_some() || change.current_password.is_none() {"
replace: "if change.current_password.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::accounts::user_changes"]
---
name: a-write-returns-a-later-record
proves: a response has the record of its own write
file: node/core/src/app/write.rs
find: "record.revision == revision"
replace: "record.revision >= revision"
prepare: [[make, build]]
check: [dev/pytest, tests/model, -k, its_own_write]
---
name: a-writer-may-pop
proves: an operation that reveals content needs the scope read
file: node/core/src/app/action.rs
find: "Operation::Pop(_) => READ_AND_WRITE"
replace: "Operation::Pop(_) => WRITE"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: an-admission-outlives-its-key
proves: a token whose key is removed during an upload does not write
file: node/core/src/app/admission.rs
find: " && self.principal.credential().check_current().is_ok()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::request_cost::put_is_refused"]
---
name: an-admission-outlives-its-view
proves: a request is admitted again after any log entry
file: node/core/src/app/admission.rs
find: "self.applied == view.applied()"
replace: "self.applied.is_some() == view.applied().is_some()"
prepare: [[make, build]]
check: [dev/pytest, tests/redis/test_revocation.py, -k, ended_credential]
---
name: an-else-branch-is-not-checked
proves: both branches of a transaction need permission
file: node/core/src/app/action.rs
find: "(\"/else\", &otherwise.operations)"
replace: "(\"/else\", otherwise.operations.get(..0).unwrap_or_default())"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: an-expired-grant-applies
proves: a grant ends at its expiry
file: node/core/src/app/principal.rs
find: "unix_seconds() < expiry"
replace: "unix_seconds() < expiry + 3_600"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::grant_edits"]
---
name: an-idempotent-batch-is-sliced
proves: a batch with an idempotency key is one log entry
file: node/core/src/app/sliced.rs
find: "write.request.is_none() && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::slices::indivisible"]
---
name: an-old-token-uses-up-the-rate
proves: a token that is no longer valid does not consume its tenant's rate limit
file: node/core/src/app/admission.rs
find: |2-
          let admission = self.admit_part(principal, action, deadline).await?;
          self.count_request(&admission, RateScope::Leader)?;
replace: |2-
          let limit = kvfleet_api::tenant::RateLimit::DEFAULT_0_2;
          let _ = self.group.rates().try_acquire(principal.claimed_id(), &limit, RateScope::Leader);
          let admission = self.admit_part(principal, action, deadline).await?;
          self.count_request(&admission, RateScope::Leader)?;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::rates::invalid_token"]
---
name: any-credential-manages-accounts
proves: only an admin manages tokens and users
file: node/core/src/app/action.rs
find: "Verb::Manage if permissions.admin =>"
replace: "Verb::Manage if permissions.admin || !permissions.rules.is_empty() =>"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: any-password-matches
proves: a login needs the right password
file: node/core/src/app/accounts/sessions.rs
find: "Some(found) if is_match => found,"
replace: "Some(found) if is_match || found.1.id != 0 => found,"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::accounts::wrong_tenant"]
---
name: idle-streams-spin-at-the-gate
proves: a heavy tenant's idle stream uses no CPU
file: node/core/src/limits/scheduler/work.rs
find: self.waiting = polled.is_pending().then_some(wakeup);
replace: drop(wakeup);
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: light-tenants-starve-a-heavy-one
proves: requests of light tenants stop a heavy tenant for half of the time at most
file: node/core/src/limits/scheduler/gate.rs
find: (*until > now && self.pause_credit >= MAX_RESERVATION)
replace: (*until > now)
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: a-backlog-passes-the-gate
proves: heavy tenants run for one slice between two polls of the sockets
file: node/core/src/limits/scheduler/gate.rs
find: state.spent + cost < SLICE
replace: cost < SLICE
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: short-steps-overtake-queued-ones
proves: short steps cannot starve the heavy tenants that wait at the gate
file: node/core/src/limits/scheduler/gate.rs
find: if !state.queue.is_empty() {
replace: if false {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: long-work-waits-behind-new-requests
proves: a heavy tenant's long requests do not all hold a thread at the same time
file: node/core/src/limits/scheduler/gate.rs
find: queue.push_front(tenant, SLICE,
replace: queue.push(tenant, SLICE,
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: one-tenant-takes-all-capacity
proves: a tenant holds no more than remains free for the others
file: node/core/src/limits/fair_share.rs
find: "if account.held.saturating_add(extra) > free {"
replace: "if account.held.saturating_add(extra) > self.capacity.get() {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::fair_share::"]
---
name: one-tenant-waits-on-every-connection
proves: one tenant's waiting requests leave connections for the others
file: node/core/src/app/memory.rs
find: "    waiting.try_acquire(tenant, 1).ok_or_else(|| {"
replace: |2-
      let _ = waiting;
      SharePool::new(1).try_acquire(tenant, 1).ok_or_else(|| {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::isolation::waiting_requests"]
---
name: only-the-first-key-is-checked
proves: a read of several keys needs permission on each
file: node/core/src/app/action.rs
find: "keys.iter().enumerate();"
replace: "keys.iter().enumerate().take(1);"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: passwords-are-guessed-without-limit
proves: failed logins are throttled
file: node/core/src/app/accounts/users.rs
find: "self.limits.record_failure(attempt);"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::accounts::wrong_tenant"]
---
name: slices-outlast-their-deadline
proves: slices grow before their write would time out
file: node/core/src/limits/slicer.rs
find: ".max(needed)"
replace: ".max(needed.min(1))"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::slicer"]
---
name: the-scheduler-ignores-weights
proves: heavy tenants get CPU time in proportion to their weights
file: node/core/src/limits/scheduler/account.rs
find: self.gate.enqueue(self.tenant, cost, self.weight.load(Relaxed))
replace: self.gate.enqueue(self.tenant, cost, 1)
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "limits::scheduler"]
---
name: a-check-reveals-a-foreign-key
proves: a transaction checks only keys that its caller may read or write
file: node/core/src/app/action.rs
find: "if !permissions.allows(Scope::Write, &check.key) {"
replace: "if false {"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::matrix::no_credential_exceeds_its_rules_on"]
---
name: an-upload-outlives-its-grant
proves: a write is refused if its grant expires while its body arrives
file: node/core/src/app/admission.rs
find: " && !self.principal.depends_on_grants()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::write_is_refused_if_its_grant"]
---
name: a-released-tenant-is-served
proves: the retained data of a deleted Tenant is closed to its credentials
file: node/core/src/app/principal.rs
find: "if tenant.state == TenantState::Active =>"
replace: "if matches!(tenant.state, TenantState::Active | TenantState::Released) =>"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::released_tenant"]
---
name: a-revoked-token-consumes-bytes
proves: a revoked token cannot use up its tenant's byte rate
file: node/core/src/app/admission.rs
find: "self.admit_cached(principal, &action).is_ok()"
replace: "self.admit_cached(principal, &action).is_ok() || true"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::rates::malformed_request_with"]
---
name: whoami-hides-the-expiry-of-a-grant
proves: whoami reports when a grant expires
file: node/core/src/app/principal.rs
find: "expiries?.into_iter().max()"
replace: "expiries.and(None)"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "http::tests::grants::grant_edits"]
