proves: another namespace is denied by default
file: operator/src/tenant/observe/consent.rs
find: |2-
  FromNamespaces::Same => false,
replace: |2-
  FromNamespaces::Same => true,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::consent::tests::another_namespace_needs_consent"]
