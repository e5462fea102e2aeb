proves: a refused write has evicted nothing, whatever it was refused for
file: node/src/state/write.rs
find: "operation.validates_first() && !batch.may_evict() {"
replace: "operation.validates_first() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::evict"]
