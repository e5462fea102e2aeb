proves: a feed reader is notified of missing changes, also after a power cut
file: node/src/changefeed/recovery.rs
find: "Frame::End => return None,"
replace: "Frame::End => return Some((cursor.reached.offset, Footer::default())),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::torn_tail_is_truncated_or_reported"]
