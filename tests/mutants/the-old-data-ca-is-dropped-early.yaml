proves: the old CA is advertised until every member serves the new certificate
file: operator/src/cluster/plan/tls.rs
find: "    if !all_have_loaded {"
replace: "    if all_have_loaded && before.ca_bundle.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
