proves: the CA and the token signing key are kept as long as the volumes
file: operator/src/cluster/pki/store.rs
find: |2-
      if validated.when_deleted == WhenDeleted::Delete {
          return Vec::new();
      }
      let owner
replace: |2-
      if validated.when_deleted != WhenDeleted::Delete {
          return Vec::new();
      }
      let owner
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::pki::store::tests"]
