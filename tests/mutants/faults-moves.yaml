name: a-history-of-moves-lacks-the-last-increment
proves: the fault test detects writes that a move loses
file: backup/src/mover/attempt.rs
find: "if stage.copy_last_increments(until_ms).await?"
replace: "if (until_ms > 0 || stage.copy_last_increments(until_ms).await?)"
prepare: [[make, build]]
check: [cargo, test, --locked, -p, kvfleet-faults, --test, faults, --, "moves::"]
environment: {KVFLEET_SEED: "1"}
minutes: 10
---
name: an-increment-of-a-move-deletes-nothing
proves: the model test detects a deleted record that returns after a move
file: node/state/src/state/transfers/load.rs
find: "if replaces {"
replace: "if replaces && !matches!(row, LoadedRow::Absent) {"
prepare: [[make, build], [dev/cargo, build, --bin, model-client]]
check: [dev/pytest, tests/model, -k, moves_change]
environment: {KVFLEET_SIZE: quick, KVFLEET_SCALE: "4"}
minutes: 10
