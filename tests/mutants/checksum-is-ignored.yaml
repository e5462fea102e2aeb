proves: a flipped bit in a record is detected before the record is used
file: node/src/log/record.rs
find: |2-
          if salt.checksum([&length_bytes, covered]) != checksum {
replace: |2-
          if salt.checksum([&length_bytes, covered]) != checksum && length == u32::MAX {
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::damage", "log::tests::failures"]
