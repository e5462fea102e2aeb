proves: tokens cause one fetch per issuer in ten seconds
file: operator/src/runtime/issuers.rs
find: "Instant::now() + REQUEST_INTERVAL"
replace: "Instant::now() + REQUEST_INTERVAL / 10"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "runtime::issuers::tests::cache"]
