proves: the memory of a snapshot transfer or a scrub does not grow with the writes during it
file: node/src/storage/fjall_store.rs
find: "let snapshot = self.snapshot.load();"
replace: "let snapshot = self.snapshot.load(); std::mem::forget(self.snapshot.load_full());"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::fjall_store"]
