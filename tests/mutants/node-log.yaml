name: checksum-is-ignored
proves: a flipped bit in a record is detected before the record is used
file: node/core/src/log/record.rs
find: |2-
          if salt.checksum([&length_bytes, covered]) != checksum {
replace: |2-
          if salt.checksum([&length_bytes, covered]) != checksum && length == u32::MAX {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::damage", "log::tests::failures"]
---
name: failed-flush-is-forgotten
proves: a failed flush stops the log, and is never treated as a success
file: node/core/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace:         let _ = self.active.file.flush();
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::failures"]
---
name: log-acknowledges-before-the-flush
proves: the crash tests detect a log that acknowledges before it flushes
file: node/core/src/log/writer.rs
find: "        let PendingGroup { meta, entries, done } = pending;"
replace: |2-
          let PendingGroup { meta, entries, done } = pending;
          let done: Vec<WriteCallback> = done.into_iter().filter_map(|done| { done(Ok(())); None }).collect();
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
---
name: log-never-flushes
proves: the crash tests detect a log that acknowledges without a flush
file: node/core/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
---
name: mark-is-ignored
proves: a log that lost a tail which it had acknowledged is refused, not served
file: node/core/src/log/recovery.rs
find: "    if replay.group < mark.group || (replay.group == mark.group && replay.meta.last != mark.last) {"
replace: |2-
      if false {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::damage"]
---
name: missing-descriptors-are-fatal
proves: a log that gets no file descriptor for its next segment waits for one, and does not stop the member
file: node/core/src/log/spares.rs
find: " || descriptors::is_exhausted(error)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::failures"]
---
name: new-segment-name-is-not-flushed
proves: a segment is not written to before its name is durable
file: node/core/src/log/spares.rs
find: |2-
          disk.rename(&name, &segment::name(sequence))?;
          disk.flush_dir()?;
replace: |2-
          disk.rename(&name, &segment::name(sequence))?;
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
---
name: power-cut-finds-no-flush
proves: without fdatasync a power cut of real file systems loses acknowledged writes
file: node/core/src/log/writer.rs
find: "        self.active.file.flush().map_err(StopReason::Fatal)?;"
replace: ""
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "power::a_power_cut_loses_no_acknowledged_write"]
environment: {KVFLEET_SIZE: quick, KVFLEET_SEED: "2"}
minutes: 10
---
name: recovery-does-not-look-ahead
proves: an unreadable group with a later one behind it is damage, not a torn tail
file: node/core/src/log/recovery.rs
find: |2-
          if frame.group > replay.group + 1 {
replace: |2-
          if frame.group > u64::MAX - 1 {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::damage"]
---
name: salt-is-ignored
proves: records left from an earlier use of a segment file are not accepted as part of the log
file: node/core/src/log/record.rs
find: |2-
              seed: crc32c::crc32c(&bytes),
replace: |2-
              seed: 0,
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::damage", "log::tests::golden"]
---
name: sealed-mark-is-ignored
proves: a log whose newest segment is missing is refused
file: node/core/src/log/recovery.rs
find: |2-
      if mark.sealed {
replace: |2-
      if false {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::damage"]
---
name: truncation-is-not-written
proves: a truncated tail does not come back after a power cut
file: node/core/src/log/writer.rs
find: |2-
                      self.buffer.push(number, record);
replace: |2-
                      if !matches!(record, Record::Truncate(_)) { self.buffer.push(number, record); }
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
---
name: vote-is-not-written
proves: the crash tests detect a vote that is acknowledged but not on disk
file: node/core/src/log/writer.rs
find: |2-
                      self.buffer.push(number, record);
replace: |2-
                      if !matches!(record, Record::Vote(_)) { self.buffer.push(number, record); }
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "log::tests::crash::power_loss_never_loses_acknowledged_writes"]
