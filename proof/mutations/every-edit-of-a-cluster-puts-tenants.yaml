proves: an edit of a KvCluster that concerns no Tenant puts none again
file: operator/src/tenant/apply/place.rs
find: |2-
      stored.state == TenantState::Active && same && Tokens::of(stored) == tokens
replace: |2-
      stored.state == TenantState::Active && same && Tokens::of(stored) == tokens && stored.config.cluster_generation == validated.cluster_generation
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::place::tests::only_what_concerns_the_tenant_is_put_again"]
