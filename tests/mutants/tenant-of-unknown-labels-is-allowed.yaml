proves: unknown namespace labels give no consent
file: operator/src/tenant/observe/consent.rs
find: |2-
  zip(labels).is_some_and(
replace: |2-
  zip(labels).is_none_or(
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::consent::tests::unknown_labels_and_invalid_selectors_deny"]
