proves: kubectl kv calls a cluster healthy only if its status describes the current spec
file: cli/src/fleet/summary/health.rs
find: (observed != current).then(
replace: (observed > current).then(
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "fleet::summary::health"]
