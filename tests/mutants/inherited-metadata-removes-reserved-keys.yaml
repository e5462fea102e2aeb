proves: inherited metadata never removes the operator's labels or annotations from a claim
file: operator/src/cluster/objects/inherited.rs
find: |2-
  .filter(|key| !is_reserved(key))
replace: |2-
  .filter(|key| !is_reserved(key) || !key.is_empty())
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::inherited::"]
