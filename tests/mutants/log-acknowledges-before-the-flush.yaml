proves: the crash tests detect a log that acknowledges before it flushes
file: node/src/log/writer.rs
find: "        let PendingGroup { meta, entries, done } = pending;"
replace: |2-
          let PendingGroup { meta, entries, done } = pending;
          let done: Vec<WriteCallback> = done.into_iter().filter_map(|done| { done(Ok(())); None }).collect();
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
