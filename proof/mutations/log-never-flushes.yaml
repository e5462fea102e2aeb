proves: a log that answers without a flush is seen to lose what it answered, at a power cut
file: node/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
