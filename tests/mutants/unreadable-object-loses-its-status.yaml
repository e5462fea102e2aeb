proves: the record of a formation survives an operator that cannot read the object
file: operator/src/runtime/caches/unreadable.rs
find: |2-
  part("/status").as_object().cloned().unwrap_or_default()
replace: |2-
  serde_json::Map::new()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::caches::unreadable::tests::"]
