proves: a rejected write evicts nothing, whatever the reason for the rejection
file: node/src/state/write.rs
find: "operation.validates_first() && !batch.may_evict() {"
replace: "operation.validates_first() {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::evict"]
