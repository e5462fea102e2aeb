proves: a node that was found again has its whole time again
file: operator/src/cluster/observe/missing_nodes.rs
find: "is_missing.then(|| before.unwrap_or(at))"
replace: "before.or(is_missing.then_some(at))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, a_node_is_gone_after]
