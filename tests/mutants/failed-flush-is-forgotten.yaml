proves: a failed flush stops the log, and is never treated as a success
file: node/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace:         let _ = self.active.file.flush();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::failures"]
