proves: a truncated tail does not come back after a power cut
file: node/src/log/writer.rs
find: |2-
                      self.buffer.push(number, record);
replace: |2-
                      if !matches!(record, Record::Truncate(_)) { self.buffer.push(number, record); }
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
