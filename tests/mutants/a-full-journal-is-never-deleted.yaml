proves: a keyspace that was compacted to nothing does not keep the journal files forever
file: node/src/storage/maintenance/flusher.rs
find: engine.has_flushed(*keyspace)
replace: engine.has_flushed(*keyspace) && *keyspace == Keyspace::Meta
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::maintenance::tests::a_full_journal"]
