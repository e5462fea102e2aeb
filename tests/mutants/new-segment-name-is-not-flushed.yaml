proves: a segment is not written to before its name is durable
file: node/src/log/spares.rs
find: |2-
          disk.rename(&name, &segment::name(sequence))?;
          disk.flush_dir()?;
replace: |2-
          disk.rename(&name, &segment::name(sequence))?;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
