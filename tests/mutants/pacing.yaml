name: file-is-truncated-under-its-reader
proves: a deleted file stays whole while the member reads it
file: node/state/src/storage/pacing/releaser.rs
find: "if in_use.contains(&metadata.ino()) {"
replace: "if in_use.contains(&0) {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::pacing::releaser"]
---
name: linked-file-is-truncated
proves: a recycled segment or a file with another hard link stays whole
file: node/state/src/storage/pacing/releaser.rs
find: "|metadata| metadata.nlink() == 0"
replace: "|metadata| metadata.nlink() <= 1"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::pacing::releaser"]
---
name: suspended-releaser-keeps-its-files
proves: no space is held back on a volume that is short of it
file: node/state/src/storage/pacing/releaser.rs
find: "self.unused.clear();"
replace: "self.unused.truncate(1);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::pacing::releaser"]
---
name: compaction-is-not-paced
proves: a compaction flushes its output in steps
file: node/state/src/storage/pacing/compaction.rs
find: "self.flush(STEP_BYTES);"
replace: "self.flush(1_000 * STEP_BYTES);"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, "storage::pacing::compaction"]
