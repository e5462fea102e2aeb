proves: a corrupt large value is neither returned nor replicated
file: node/src/state/record.rs
find: (xxh3_128(found) != hash).then(
replace: (xxh3_128(found) != hash && found.is_empty()).then(
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
