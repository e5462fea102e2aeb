proves: what is switched off is deleted only if it is this cluster's
file: operator/src/cluster/apply/optional.rs
find: |2-
  owner.uid == validated.owner.uid
replace: |2-
  owner.name == validated.owner.name
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::apply::optional::"]
