proves: a request gets one verdict
file: operator/src/cluster/status/rebuild.rs
find: "request == Some(&record.request)"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_is_not_kept_for_a_later_loss]
