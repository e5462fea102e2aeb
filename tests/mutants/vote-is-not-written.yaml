proves: the crash tests detect a vote that is acknowledged but not on disk
file: node/src/log/writer.rs
find: |2-
                      self.buffer.push(number, record);
replace: |2-
                      if !matches!(record, Record::Vote(_)) { self.buffer.push(number, record); }
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
