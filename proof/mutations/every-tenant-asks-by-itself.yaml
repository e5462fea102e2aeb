proves: what members have applied is asked once for all Tenants that want to know
file: operator/src/tenant/observe/standing.rs
find: |2-
              && (*begun >= since || standing.floor().is_some_and(|floor| floor >= revision))
replace: |2-
              && standing.floor().is_some_and(|floor| floor >= revision)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::observe::standing::tests::those_that_ask_together_are_one_question"]
