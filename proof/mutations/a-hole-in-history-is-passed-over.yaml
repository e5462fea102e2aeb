proves: who follows changes is told when some are not kept, after a power cut too
file: node/src/changefeed/resume.rs
find: Step::End => return None,
replace: "Step::End => return Some((walk.reached.offset, Contents::default())),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "changefeed::tests::a_torn_end"]
