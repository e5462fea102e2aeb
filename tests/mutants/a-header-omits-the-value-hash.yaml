proves: members with different large values have different digests
file: node/src/state/record.rs
find: 'hash: xxh3_128(value),'
replace: 'hash: value.len() as u128,'
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::values"]
