proves: members drop a protocol only after clients have had time to follow their Secrets
file: operator/src/cluster/plan/tls.rs
find: "advertised == input.desired && mode_time.is_some_and(|time| time <= input.now)"
replace: "advertised == input.desired && mode_time.is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
