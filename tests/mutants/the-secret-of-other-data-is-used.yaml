proves: the keys of another cluster's data are neither used nor overwritten
file: operator/src/cluster/pki/store.rs
find: |2-
          Some(id) if *id == validated.cluster_id => Ok(()),
replace: |2-
          Some(_) => Ok(()),
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::pki::store::tests"]
