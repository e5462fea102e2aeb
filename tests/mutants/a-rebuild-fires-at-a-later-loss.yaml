proves: a rebuild request is decided once, and is not kept for a later loss
file: operator/src/cluster/status/rebuild.rs
find: "request == Some(&record.request)"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_is_not_kept_for_a_later_loss]
