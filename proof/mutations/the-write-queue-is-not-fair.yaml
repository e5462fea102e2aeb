proves: a small write does not wait for all the large ones before it
file: node/src/raft/write/queue.rs
find: "self.next_class = (queue + 1) % CLASSES;"
replace: "self.next_class = queue.max(1);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::write"]
