proves: many clusters in one namespace do not delay the resync of another namespace
file: operator/src/tenant/resync/schedule.rs
find: |2-
  | (rank, due))
replace: |2-
  | (due, rank))
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::resync::schedule::tests::"]
