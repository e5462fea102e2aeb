name: an-unsealed-write-is-applied
proves: a write that was interrupted before its seal changes nothing
file: node/state/src/state/long_write/commands.rs
find: ".filter(|_| write.is_sealed())"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: an-aborted-write-is-sealed
proves: a late seal cannot commit the rest of a journal
file: node/state/src/state/long_write/commands.rs
find: "write.phase = Phase::Aborted;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-read-only-tenant-seals
proves: no long write commits after a switchover has begun
file: node/state/src/state/long_write/commands.rs
find: "checks::writable(&target)?;"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-lowered-limit-tears-a-sealed-write
proves: nothing refuses a part of a sealed write
file: node/state/src/state/long_write/commands.rs
find: "= without_limits(tenant)"
replace: "= Tenant::clone(tenant)"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-locked-tenant-takes-writes
proves: the checked conditions hold until the end
file: node/state/src/state/tables.rs
find: "if self.locked_since(storage_id).is_some() {"
replace: "if false {"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-locked-tenant-is-reaped
proves: a renamed collection keeps its pages between two slices
file: node/state/src/state/tables.rs
find: " && self.locked_since(storage_id).is_none()"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-locked-tenant-is-swept
proves: a record that expires during a long write stays for it
file: node/state/src/state/maintenance/expiry.rs
find: "limit.bytes || batch.tables.locked_since(tenant).is_some()"
replace: "limit.bytes"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-long-write-ignores-its-reads
proves: a conflicting write refuses a long one
file: node/state/src/state/view/long_write.rs
find: "check(&read.key, read.condition)?;"
replace: "check(&read.key, Condition::None)?;"
check: [cargo, test, --locked, -p, kvfleet-node-state, --lib, --, 'pages::long_write']
---
name: a-read-sees-half-a-long-write
proves: reads wait for the last slice
file: node/core/src/app/collections/long_write.rs
find: "if !view.is_locked(tenant) {"
replace: "if true {"
check: [dev/pytest, tests/redis/test_long_writes.py, -k, all_or_nothing]
prepare: [[dev/cargo, build, --bin, kvnode]]
---
name: a-backup-has-half-a-long-write
proves: a recovery point waits for the last slice
file: node/core/src/admin/copy.rs
find: "if !is_whole(&point.view) {"
replace: "if false {"
check: [dev/pytest, tests/backups/standby/test_long_writes.py]
prepare: [[make, build]]
---
name: a-pop-outruns-the-margin
proves: a worker can record every element that it has popped
file: node/src/redis/executor/draining.rs
find: "has_popped && self.is_margin_low"
replace: "has_popped && false"
check: [dev/pytest, tests/redis/test_collections.py, -k, before_its_record]
prepare: [[dev/cargo, build, --bin, kvnode]]
