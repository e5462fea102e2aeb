proves: a disabled optional object is deleted only if it belongs to this cluster
file: operator/src/cluster/apply/optional.rs
find: |2-
  owner.uid == validated.owner.uid
replace: |2-
  owner.name == validated.owner.name
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::apply::optional::"]
