proves: a log that gets no file descriptor for its next segment waits for one, and does not stop the member
file: node/src/log/spares.rs
find: " || descriptors::is_exhausted(error)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::failures"]
