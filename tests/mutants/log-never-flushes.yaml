proves: the crash tests detect a log that acknowledges without a flush
file: node/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
