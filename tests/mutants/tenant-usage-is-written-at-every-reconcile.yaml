proves: usage is written at most every 30 s
file: operator/src/tenant/status.rs
find: |2-
  new.usage != old.usage && new.quota == old.quota
replace: |2-
  new.usage != old.usage && new.quota != old.quota
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::status::tests::usage_is_written_at_most_every_thirty_seconds"]
