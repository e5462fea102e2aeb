name: a-deleted-tenant-is-placed-again
proves: a Tenant that only a stale cache shows is not placed
file: operator/src/tenant/observe/input.rs
find: "live.is_some_and(|live| self.matches(&live))"
replace: "live.is_none_or(|live| self.matches(&live))"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_tenants_recreate]
---
name: a-grant-may-have-unknown-fields
proves: the API server refuses unknown fields in a grant
file: crds/generated/tenants.yaml
find: 'size(dyn(self)) == (has(self.scopes)'
replace: 'size(dyn(self)) >= (has(self.scopes)'
prepare: [[make, build]]
check: [dev/pytest, tests/access, -k, test_mistake_that_would_widen]
---
name: a-name-is-placed-on-two-shards
proves: a retry and a competing Tenant get the shard that was already chosen for the name
file: operator/src/tenant/apply/balancer.rs
find: "self.assignments.get(name)"
replace: "self.assignments.get(\"\")"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::balancer::"]
---
name: a-stale-cache-deletes-the-secrets-binding
proves: the RoleBinding for Secrets is deleted only if the API server has no Tenant in the namespace
file: operator/src/tenant/apply/binding.rs
find: '.items.is_empty() {'
replace: '.items.is_empty() && namespace.is_empty() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_kept_for_a_tenant_missing_from_the_cache]
---
name: a-stale-cluster-doubles-a-tenant
proves: a tenant is not placed from a cached KvCluster that lacks some shards
file: operator/src/tenant/observe/input.rs
find: 'self.cluster.as_deref().map(cluster_version) == other.cluster.as_deref().map(cluster_version)'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_cluster_neither]
---
name: a-stale-tenant-overwrites-its-status
proves: a Tenant's status is written only on top of the latest status
file: operator/src/tenant/status.rs
find: ', "resourceVersion": tenant.resource_version() }'
replace: ' }'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cache_from_before_placement]
---
name: a-stale-tenant-writes-its-old-secret
proves: a Secret is not written for a spec that was replaced
file: operator/src/tenant/observe/input.rs
find: 'spec_version(&*self.tenant) == spec_version(&*other.tenant)'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_tenants_recreate]
---
name: a-tenant-is-placed-during-its-restore
proves: a Tenant is not placed while a restore may create its tenant
file: operator/src/tenant.rs
find: "needs_placement(&facts, cluster) =>"
replace: "needs_placement(&facts, cluster) && cluster.spec.maintenance.paused =>"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restores_run_one_at_a_time]
---
name: an-unreachable-shard-counts-as-empty
proves: a tenant is placed only after every shard that may hold it has responded
file: operator/src/tenant/apply/route.rs
find: |2-
  !is_stuck(cluster, *shard) || has_data(*shard)
replace: |2-
  !is_stuck(cluster, *shard) && has_data(*shard)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::route::"]
---
name: every-edit-of-a-cluster-rewrites-tenants
proves: an edit of a KvCluster that affects no Tenant writes no Tenant again
file: operator/src/tenant/plan/config.rs
find: "&& *owner == self.validated.owner"
replace: "&& *owner == self.validated.owner && report.config.cluster_generation == self.validated.cluster_generation"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::tests::only_relevant_changes_are_proposed"]
---
name: every-tenant-fetches-separately
proves: concurrent Tenant reconciles share one request for what the members have applied
file: operator/src/tenant/observe/applied.rs
find: "            && (*start >= since || revisions.min_applied().is_some_and(|min| min >= revision))"
replace: "            && revisions.min_applied().is_some_and(|min| min >= revision)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::applied::tests::concurrent_callers_share_one_fetch"]
---
name: grant-drift-goes-unnoticed
proves: the resync compares the stored grants with the spec
file: operator/src/tenant/resync/compare.rs
find: '.access != own.access'
replace: '.access.own_token != own.access.own_token'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "drift_of_grants_is_detected"]
---
name: grant-names-the-account-of-any-namespace
proves: a ServiceAccount without a namespace is in the Tenant's own
file: operator/src/tenant/validate/grants.rs
find: 'unwrap_or((own_namespace, account))'
replace: 'unwrap_or((&own_namespace[..1], account))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::grants::"]
---
name: grant-token-is-revoked-before-delivery
proves: the overlap lasts until every grant's Secret has its new token
file: operator/src/tenant/plan/rotation.rs
find: 'if is_over && !is_previous_in_use(reported_grants(tenant), stored) {'
replace: 'if is_over {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "overlap_waits_for_the_secret_of_every_grant"]
---
name: grant-token-moves-before-it-is-narrowed
proves: a grant's token reaches a new Secret only after its edit is stored
file: operator/src/tenant/apply/grant_secrets.rs
find: 'resolved.access.grants.contains(grant) && !resolved'
replace: '!resolved'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::grant_secrets::"]
---
name: invalid-grant-blocks-a-removal
proves: an invalid grant does not keep a removed one in force
file: operator/src/tenant/validate/grants.rs
find: '.filter(is_declared)'
replace: '.filter(|grant| is_declared(grant) || grant.admin)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::grants::"]
---
name: one-namespace-takes-every-resync
proves: many clusters in one namespace do not delay the resync of another namespace
file: operator/src/tenant/resync/schedule.rs
find: |2-
  | (rank, due))
replace: |2-
  | (due, rank))
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::resync::schedule::tests::"]
---
name: removed-grant-stays-stored
proves: a change of the grants alone is sent to the members
file: operator/src/tenant/plan/config.rs
find: '&& report.access == self.access'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "only_relevant_changes_are_proposed"]
---
name: stale-labels-end-a-suspension
proves: consent by cached labels is confirmed before a write
file: operator/src/tenant/observe/input.rs
find: 'self.consent.is_ok() == other.consent.is_ok()'
replace: 'true'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_labels_do_not_lift]
---
name: suspension-removes-grants
proves: the suspension of an unreadable Tenant keeps its grants
file: operator/src/tenant/cleanup/orphan.rs
find: 'TenantRequest::from(stored)'
replace: 'TenantRequest::from(stored.config.clone())'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, tenants_survive_restores]
---
name: tenant-adopts-the-secret-of-another
proves: a Tenant adopts only a Secret with its own endpoint
file: operator/src/tenant/apply/adoption.rs
find: 'endpoint == names.endpoint'
replace: 'endpoint != names.owner'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
---
name: tenant-age-overrides-the-stored-owner
proves: a recreated Tenant adopts its data, even if other Tenants wait for its name
file: operator/src/tenant/observe/fetch.rs
find: "        Some(stored) if stored.config.owner == owner => NameOwner::Own,"
replace: "        Some(stored) if stored.config.owner == owner => NameOwner::Free,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::fetch::tests::name_owner_follows_the_stored_tenant"]
---
name: tenant-destroys-the-data-of-another
proves: a deleted Tenant destroys only its own data
file: operator/src/tenant/cleanup.rs
find: |2-
  stored.config.owner == names.owner
replace: |2-
  stored.name == names.tenant
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::cleanup::tests::"]
---
name: tenant-inherits-a-revoked-token
proves: a Tenant keeps its predecessor's uid only for a valid token
file: operator/src/tenant/apply/adoption.rs
find: '== Some(token.as_bytes())'
replace: '!= Some(token.as_bytes())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::adoption::"]
---
name: tenant-names-a-foreign-predecessor
proves: status.predecessorUid counts only for the same namespace and name
file: operator/src/tenant/names.rs
find: ' && stored.config.owner == owner(tenant)'
replace: ''
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::names::"]
---
name: tenant-of-another-namespace-is-named
proves: a status message does not name a Tenant of another namespace
file: operator/src/tenant/validate.rs
find: |2-
  "a Tenant of another namespace".to_owned()
replace: |2-
  owner.to_owned()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::tests::a_tenant_of_another_namespace_is_not_named"]
---
name: tenant-of-any-namespace-is-allowed
proves: another namespace is denied by default
file: operator/src/tenant/observe/consent.rs
find: |2-
  FromNamespaces::Same => false,
replace: |2-
  FromNamespaces::Same => true,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::consent::tests::another_namespace_needs_consent"]
---
name: tenant-of-unknown-labels-is-allowed
proves: unknown namespace labels give no consent
file: operator/src/tenant/observe/consent.rs
find: |2-
  zip(labels).is_some_and(
replace: |2-
  zip(labels).is_none_or(
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::consent::tests::unknown_labels_and_invalid_selectors_deny"]
---
name: tenant-token-is-revoked-before-delivery
proves: the overlap begins when the Secret has the new token
file: operator/src/tenant/plan/rotation.rs
find: |2-
  written.generation == stored
replace: |2-
  written.generation <= stored
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::rotation::tests::the_token_in_the_secret_is_never_revoked_by_time"]
---
name: tenant-token-outlives-its-revocation
proves: minGeneration ends an overlap at once
file: operator/src/tenant/plan/rotation.rs
find: "if tokens.generation == min {"
replace: "if tokens.generation < min {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::rotation::tests::a_revocation_has_no_overlap"]
---
name: tenant-usage-is-written-at-every-reconcile
proves: usage is written at most every 30 s
file: operator/src/tenant/status.rs
find: |2-
  is_first_record || is_edited ||
replace: |2-
  is_first_record || !is_edited ||
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::status::tests::usage_is_written_at_most_every_thirty_seconds"]
---
name: tenant-without-consent-is-served
proves: a tenant whose consent is withdrawn is suspended
file: operator/src/tenant/plan/config.rs
find: "limits.access = Access::Suspended;"
replace: "limits.access = Access::ReadWrite;"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::tests::a_rejected_tenant_stays_within_the_ceilings"]
---
name: unreadable-tenant-needs-no-consent
proves: a Tenant that cannot be read is suspended when consent is withdrawn
file: operator/src/tenant/cleanup/orphan.rs
find: |2-
  == Access::Suspended ||
replace: |2-
  != Access::Suspended ||
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::cleanup::orphan::tests::"]
---
name: weight-ignores-its-ceiling
proves: no Tenant gets a weight above the cluster's ceiling
file: operator/src/tenant/validate/resolve.rs
find: 'tenancy.ceilings.values()'
replace: 'TenantPolicy { weight: None, ..tenancy.ceilings.clone() }.values()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "weight_follows_the_defaults_and_ceilings"]
---
name: rejected-tenant-escapes-the-ceilings
proves: a Tenant with an invalid value stays within the cluster's ceilings
file: operator/src/tenant/plan/config.rs
find: '|_| Settings::restricted(own, cluster)'
replace: '|_| Settings::of(own)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "members_always_get_the_limits_of_the_model"]
---
name: team-lifts-its-throttle
proves: a Tenant cannot request more than its override
file: lib/policy/src/resolve.rs
find: '.chain(imposed.or(ceiling))'
replace: '.chain(ceiling.filter(|_| imposed.is_none()))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "members_always_get_the_limits_of_the_model"]
---
name: stale-listing-creates-a-destroyed-tenant
proves: the resync does not create a tenant again that was destroyed after the listing
file: operator/src/tenant/cleanup/orphan.rs
find: 'current.is_none_or('
replace: 'current.is_some_and('
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, policy_holds_without_a_usable_tenant]
---
name: tenant-claims-a-foreign-name
proves: with Namespaced naming, tenantName cannot take the name of another namespace
file: crds/src/cluster/naming.rs
find: 'head == namespace,'
replace: '!head.is_empty(),'
check: [cargo, test, --locked, -p, kvfleet-crds, --lib, --, "no_tenant_gets_the_name_of_another_namespace"]
---
name: redis-url-ignores-required-tls
proves: no client is told to send its token in plain text to a cluster that requires TLS
file: operator/src/tenant/apply/objects.rs
find: 'if scheme == "https"'
replace: 'if scheme.is_empty()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, redis_url_has_the_token]
---
name: the-copy-with-fewer-moves-wins
proves: of two copies of a tenant, the one with more moves is current
file: operator/src/tenant/observe/copies.rs
find: "self.progress() > other.progress()"
replace: "self.progress() < other.progress()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::copies::"]
---
name: a-deleted-tenant-supersedes-its-successor
proves: only copies of the same tenant are compared by their moves
file: operator/src/tenant/observe/copies.rs
find: "is_same && self"
replace: "(is_same || self.is_served()) && self"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::copies::"]
---
name: a-released-copy-is-activated-unconfirmed
proves: a released copy is used only if no shard has a later one
file: operator/src/tenant/apply/route.rs
find: "standby_of(cluster).is_some()"
replace: "standby_of(cluster).is_none()"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, "tenant_moves::"]
---
name: a-retried-deletion-deletes-the-outdated-copy
proves: a second copy is never deleted
file: operator/src/tenant/cleanup.rs
find: "is_elsewhere && stored.state"
replace: "is_elsewhere && stored.name.is_empty() && stored.state"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, "tenant_moves::"]
---
name: a-new-tenant-lands-on-a-surplus-shard
proves: no tenant is created on a shard that is about to be removed
file: operator/src/tenant/apply/route.rs
find: "i64::from(*shard) < i64"
replace: "i64::from(*shard) <= i64"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, "tenant_moves::"]
---
name: a-move-makes-its-tenant-unready
proves: a Tenant stays Ready while it is frozen or between two shards
file: operator/src/tenant/state.rs
find: '>= MOVE_GRACE_PERIOD'
replace: '>= Duration::ZERO'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, "tenant_moves::"]
