proves: the sizes of a member's caches and buffers fit its memory limit
file: node/src/runtime/memory.rs
find: "limit.saturating_sub(DEFAULT_LIMIT) / MIB"
replace: "limit / MIB"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "runtime::memory::tests::sizes_fit"]
