proves: a follower that the primary no longer hears ends the calm
file: operator/src/cluster/calm.rs
find: |2-
  heard < SILENT_MS
replace: |2-
  heard < SILENT_MS * 1_000
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::calm::tests::"]
