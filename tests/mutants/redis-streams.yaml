name: a-claimed-entry-stays-with-its-old-consumer
proves: a pending entry has one consumer
file: lib/redis/src/stream/pending.rs
find: "Section::Owned(owner)"
replace: "Section::Owned(self.consumer)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, groups_continue_after]
---
name: a-stream-group-delivers-an-entry-twice
proves: a group delivers each new entry once
file: lib/redis/src/stream/progress.rs
find: "group.last_id = id;"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, order_of_arrival and kvnode]
---
name: xadd-overwrites-an-entry-from-rest
proves: a new id is above every stored entry
file: lib/redis/src/stream/metadata.rs
find: "newest_id(stream)?.max(last_id)"
replace: "newest_id(stream)?.min(last_id)"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, documented_form]
---
name: a-deleted-consumer-keeps-pending-entries
proves: DELCONSUMER continues until no pending entry is left
file: lib/redis/src/command/stream/group.rs
find: "removed < PENDING_STEP"
replace: "removed <= PENDING_STEP"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, long_pending_lists]
---
name: bitfield-ro-writes
proves: BITFIELD_RO changes nothing with the scope read
file: lib/redis/src/command/bitfield.rs
find: "allowed == Access::Read"
replace: "allowed == Access::None"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, read_only_credential_waits]
---
name: client-list-ignores-rules
proves: only a reader of all keys sees other connections
file: node/src/redis/connection/session/client.rs
find: "TO_SEE: &[Verb] = &[Verb::Get]"
replace: "TO_SEE: &[Verb] = &[]"
prepare: [[make, build]]
check: [dev/pytest, tests/redis, -k, client_list_shows]
