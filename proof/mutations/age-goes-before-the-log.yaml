proves: a Tenant that is made again takes its data up, whoever else waits for its name
file: operator/src/tenant/observe/fetch.rs
find: |2-
          Some(stored) if stored.config.owner == owner => Recorded::Own,
replace: |2-
          Some(stored) if stored.config.owner == owner => Recorded::Free,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::fetch::tests::what_the_log_holds_is_recorded"]
