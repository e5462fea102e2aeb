proves: a certificate of another CA is served only after the overlap
file: operator/src/cluster/plan/tls.rs
find: "latest.min(since + input.overlap)"
replace: "latest.min(since)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
