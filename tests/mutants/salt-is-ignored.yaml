proves: records left from an earlier use of a segment file are not accepted as part of the log
file: node/src/log/record.rs
find: |2-
              seed: crc32c::crc32c(&bytes),
replace: |2-
              seed: 0,
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::damage", "log::tests::golden"]
