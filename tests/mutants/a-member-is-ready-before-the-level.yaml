proves: a new cluster is not ready before its feature level supports every request
file: node/src/telemetry/health.rs
find: "provisioned: AtomicBool::new(false)"
replace: "provisioned: AtomicBool::new(true)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "telemetry::health::tests"]
