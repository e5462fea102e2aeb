proves: members get token.key only when every shard can forward their tokens
file: operator/src/cluster/pki/access.rs
find: "levels.iter().all(has_level)"
replace: "levels.iter().any(has_level)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "token_key_waits_until"]
