proves: freeing disk space moves only the readers of the last batch to a newer snapshot
file: node/src/storage/engine.rs
find: "*latest = Arc::new(ArcSwap::from_pointee(self.database.snapshot()));"
replace: "std::mem::replace(&mut *latest, Arc::new(ArcSwap::from_pointee(self.database.snapshot()))).store(Arc::new(self.database.snapshot()));"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::maintenance::tests::a_reader_of_an_earlier_batch"]
