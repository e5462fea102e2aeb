proves: an edit of a KvCluster that affects no Tenant writes no Tenant again
file: operator/src/tenant/apply/placement.rs
find: "    stored.state == TenantState::Active && same && ValidTokens::of(stored) == tokens"
replace: "    stored.state == TenantState::Active && same && ValidTokens::of(stored) == tokens && stored.config.cluster_generation == validated.cluster_generation"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::placement::tests::only_relevant_changes_are_proposed"]
