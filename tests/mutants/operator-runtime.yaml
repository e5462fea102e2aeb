name: a-cluster-sees-the-pods-of-a-namesake
proves: a cluster's pods and claims are those of its own namespace
file: operator/src/runtime/caches/packed.rs
find: "cluster == name && key.0 == *namespace"
replace: "cluster == name && key.0 >= *namespace"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::packed::tests"]
---
name: a-deleted-owner-adopts
proves: an owner that is being deleted does not adopt the objects that it has orphaned
file: operator/src/runtime/apply/adoption.rs
find: ' && live.deletion_timestamp.is_none()'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::apply::adoption::"]
---
name: a-dropped-prefix-opens-all-keys
proves: a rule whose prefix kubectl dropped is not applied
file: operator/src/runtime/caches/tenants.rs
find: '"prefix":null'
replace: '"prefix":nil'
prepare: [[make, build]]
check: [dev/pytest, tests/access, -k, test_prefix_that_kubectl_drops]
---
name: a-failing-shard-pauses-another
proves: a failure delays only the shard that failed
file: operator/src/runtime/call_limiter.rs
find: ".or_default().queues.entry(target)"
replace: ".or_default().queues.entry(if reason.is_empty() { target } else { CallTarget::Shard(0) })"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::a_shard_that_hangs_or_fails_delays_no_other"]
---
name: a-quota-error-counts-as-an-rbac-denial
proves: a quota or admission policy error is not mistaken for a missing RoleBinding
file: operator/src/error.rs
find: "            && !admission.iter().any(|fragment| status.message.contains(fragment))"
replace: |2-
              && admission.len() == 4
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "error::tests::quota_and_admission_errors_are_not_rbac_denials"]
---
name: a-secret-of-the-old-signing-key-counts-as-signed
proves: a Tenant counts as signed only with the new key
file: operator/src/runtime/context/signed_tenants.rs
find: ".filter(|progress| progress.key_id == key_id)"
replace: ".filter(|_| !key_id.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "only_secrets_of_the_new_key_count"]
---
name: a-selector-may-have-more-labels
proves: a Service with extra selector labels, which selects no pod, counts as drift
file: operator/src/runtime/apply.rs
find: "&& has_extra_fields(live, desired) => false"
replace: "&& has_extra_fields(live, live) => false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, additions_to_selectors_and_rules_are_drift]
---
name: an-issuer-on-any-host-is-contacted
proves: the operator connects only to the hosts in oidc.allowedHosts
file: operator/src/runtime/issuers/https.rs
find: "if !self.allowed_hosts.contains(&format!(\"{host}:{port}\")) {"
replace: "if self.allowed_hosts.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "host_that_is_not_allowed_is_never_contacted"]
---
name: an-issuer-response-is-unbounded
proves: an issuer's response is read only up to its size limit
file: operator/src/runtime/issuers/https.rs
find: "Limited::new(Body::from(response), MAX_BODY_BYTES)"
replace: "Limited::new(Body::from(response), usize::MAX)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "bad_responses_are_reported_without_quoting_them"]
---
name: change-during-a-reconcile-is-lost
proves: an object that changes during its reconcile is reconciled again
file: operator/src/runtime/controller/queue.rs
find: |2-
  before.max(Some(cause))
replace: |2-
  before
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::changes_during_a_reconcile_requeue_once"]
---
name: changed-secret-is-not-read-again
proves: a Secret that has changed is read again
file: operator/src/runtime/caches/secret_changes.rs
find: "*changed >= read_at) => false"
replace: "*changed >= read_at) => true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::secret_changes::tests::"]
---
name: deleted-lease-is-taken-at-once
proves: a standby waits for the holder of a deleted Lease
file: operator/src/runtime/lease.rs
find: "return before.map(|before| OtherHolder { version, since, ..before });"
replace: |2-
  return None;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::tests::"]
---
name: deposed-operator-raises-its-epoch
proves: only the holder of the Lease rises above a member's epoch
file: operator/src/runtime/lease/epoch.rs
find: "self.guard.is_confirmed_after(*observed_at)"
replace: "*observed_at <= Instant::now()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::epoch::tests::"]
---
name: events-repeat-the-first-message
proves: the second event with the same reason has its own message
file: operator/src/runtime/context/events.rs
find: "    hash::short(format!(\"{data:?}\").as_bytes())"
replace: "    hash::short(format!(\"{:?} {}\", data.regarding, data.reason).as_bytes())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::context::events::tests::different_note_or_object_starts_a_new_series"]
---
name: namespaces-are-not-served-round-robin
proves: a backlog of one namespace is not served before the others
file: operator/src/runtime/fair_queue.rs
find: "self.cursor = entry.namespace_end();"
replace: "self.cursor = Entry::default();"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::namespaces_are_served_round_robin_oldest_first"]
---
name: older-crds-pass
proves: the operator does not start with CRDs that would prune its shard status fields
file: operator/src/check.rs
find: "expected.get(\"items\")"
replace: "expected.get(\"item\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "check::"]
---
name: one-cluster-takes-every-permit
proves: the Tenants of a slow cluster leave call permits for those of other clusters
file: operator/src/runtime/call_limiter.rs
find: "held + MAX_IN_FLIGHT.saturating_sub(in_flight.len())"
replace: "MAX_IN_FLIGHT"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::shards_share_the_cluster_limit"]
---
name: one-namespace-takes-every-permit
proves: a namespace that floods a shared cluster leaves call permits for the others
file: operator/src/runtime/call_limiter.rs
find: "held < max_share(held + free)"
replace: |2-
  held < held + free
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::flooding_namespace_leaves_permits_for_others"]
---
name: one-namespace-takes-every-worker
proves: hung reconciles leave workers for other namespaces
file: operator/src/runtime/controller/queue.rs
find: "held < max_share(held + free)"
replace: "held < held + max_share(free)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::queue::tests::hung_namespace_leaves_workers_for_others"]
---
name: one-shard-takes-every-permit
proves: a hung shard leaves call permits for the others
file: operator/src/runtime/call_limiter.rs
find: |-
  {
              max_share(available)
          }
replace: "{ available }"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::call_limiter::tests::a_shard_that_hangs_or_fails_delays_no_other"]
---
name: one-waiter-of-many-is-woken
proves: every task that waits for the caches is woken when they are synced
file: operator/src/runtime/caches.rs
find: "        synced.send_replace(true);"
replace: "        std::mem::forget(synced);"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::tests::sync_wakes_all_waiters"]
---
name: operator-retries-below-the-guard
proves: a write is never retried without a check of the Lease
file: operator/src/runtime/api_client.rs
find: |2-
  config.default_retry = false;
replace: |2-
  config.default_retry = true;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::api_client::tests::write_is_sent_once_with_a_timeout"]
---
name: operator-write-outlives-the-lease
proves: a write has ended before a standby takes over
file: operator/src/runtime/lease/guard.rs
find: |2-
  Ok(remaining + self.duration / 4)
replace: |2-
  Ok(remaining + self.duration)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::guard::tests::a_write_ends"]
---
name: operator-writes-without-the-lease
proves: no write reaches the API server without the Lease
file: operator/src/runtime/api_client.rs
find: "let timeout = guard.check()?;"
replace: "let timeout = guard.check().unwrap_or(READ_TIMEOUT);"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::api_client::tests::no_write"]
---
name: overdue-reconciles-are-not-reported
proves: an object that changed and has not been reconciled since is reported
file: operator/src/runtime/watchdog.rs
find: "        let since = [self.running, self.due, self.changed].into_iter().flatten().min()?;"
replace: |2-
          let since = [self.running, self.due].into_iter().flatten().min()?;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::watchdog::tests::"]
---
name: suspended-operator-still-leads
proves: the time for which a machine was suspended counts against the Lease
file: operator/src/runtime/lease/guard.rs
find: |2-
  .max(self.wall.elapsed().unwrap_or_default())
replace: |2-
  .max(Duration::ZERO)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::lease::guard::tests::either_clock"]
---
name: terminating-namespace-gets-events
proves: no more events are sent to a namespace that rejected one because it is terminating
file: operator/src/runtime/context.rs
find: "if self.terminating.contains(object)"
replace: |2-
  if false
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
---
name: terminating-namespace-is-not-paused
proves: reconciles pause for objects in a terminating namespace
file: operator/src/runtime/context/terminating.rs
find: "(since + PAUSE)"
replace: "(since - PAUSE)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
---
name: terminating-namespace-keeps-finalizers
proves: a deleted Tenant is cleaned up at once in a terminating namespace
file: operator/src/runtime/context/terminating.rs
find: |2-
  object.meta().deletion_timestamp.is_none()
replace: |2-
  true
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::controller::tests::"]
---
name: the-keys-of-another-issuer-are-trusted
proves: a discovery document must name the configured issuer
file: operator/src/runtime/issuers/discovery.rs
find: "if discovery.issuer != url {"
replace: "if discovery.issuer.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "discovery_document_of_another_issuer_is_rejected"]
---
name: the-orphan-of-another-cluster-is-adopted
proves: an orphan is adopted only with this cluster's labels
file: operator/src/runtime/apply/adoption.rs
find: ".all(label_matches)"
replace: ".any(label_matches)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::apply::adoption::"]
---
name: unknown-keys-cause-unlimited-fetches
proves: tokens cause one fetch per issuer in ten seconds
file: operator/src/runtime/issuers.rs
find: "Instant::now() + REQUEST_INTERVAL"
replace: "Instant::now() + REQUEST_INTERVAL / 10"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::issuers::tests::cache"]
---
name: unreadable-object-loses-its-status
proves: the record of a formation survives an operator that cannot read the object
file: operator/src/runtime/caches/unreadable.rs
find: |2-
  part("/status").as_object().cloned().unwrap_or_default()
replace: |2-
  serde_json::Map::new()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::unreadable::tests::"]
