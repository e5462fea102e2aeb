proves: a mode is advertised only after every member serves it
file: operator/src/cluster/plan/tls.rs
find: "if all_have_loaded && served.certificate.is_some() =>"
replace: "if served.certificate.is_some() =>"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
