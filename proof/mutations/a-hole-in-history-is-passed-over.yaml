proves: who follows changes is told when some are not kept, after a power cut too
file: node/src/changefeed/recovery.rs
find: "Frame::End => return None,"
replace: "Frame::End => return Some((cursor.reached.offset, Footer::default())),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::torn_tail_is_truncated_or_reported"]
