proves: a new cluster is not ready before every call works
file: node/src/telemetry/health.rs
find: "provisioned: AtomicBool::new(false)"
replace: "provisioned: AtomicBool::new(true)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "telemetry::health::tests"]
