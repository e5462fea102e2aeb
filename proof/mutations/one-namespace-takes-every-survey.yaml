proves: many clusters of one namespace delay no survey of another
file: operator/src/tenant/resync/schedule.rs
find: |2-
  | (rank, due))
replace: |2-
  | (due, rank))
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::resync::schedule::tests::"]
