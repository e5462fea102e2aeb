name: a-backup-certificate-loads-records
proves: the role backup cannot replace records
file: node/core/src/admin/access.rs
find: 'Role::Backup if is_discovery || is_copy =>'
replace: 'Role::Backup if is_discovery || is_copy || is_transfer =>'
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, "copy::each_role"]
---
name: a-quarantined-member-obeys-another-shard
proves: a quarantined member is not released by a request that is addressed to another shard
file: node/core/src/admin/quarantined.rs
find: .layer(middleware::map_request_with_state(member.shard, shard::check))
replace: ""
check: [cargo, test, --locked, -p, kvfleet-node, --test, process, --, member_with_damaged_log_is_quarantined]
---
name: an-admin-call-reaches-any-shard
proves: a member refuses an admin call that is meant for another shard
file: node/core/src/admin/shard.rs
find: "*target == shard.to_string().as_str()"
replace: "!target.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::shard::"]
---
name: an-increment-covers-lost-history
proves: a tenant whose history is incomplete is omitted from an increment
file: node/core/src/admin/copy/increment.rs
find: 'history.incomplete.contains(&tenant) || latest'
replace: 'history.incomplete.contains(&tenant) && latest'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::copy::tests::idle_shard"]
---
name: an-increment-misses-tombstones-of-its-first-millisecond
proves: a tombstone without a revision reaches the backup
file: node/core/src/admin/copy/increment.rs
find: 'view.tombstones_since(tenant, self.from.time_ms)'
replace: 'view.tombstones_since(tenant, self.from.time_ms + 1)'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::copy::tests::model::every_point_equals_the_state_in_random_histories"]
---
name: an-increment-skips-a-key
proves: an increment has every key that changed
file: node/core/src/admin/copy/increment.rs
find: 'for key in keys.keys() {'
replace: 'for key in keys.keys().filter(|key| key.as_ref() != "a/2") {'
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::copy::tests::model::every_point_equals_the_state_in_random_histories"]
---
name: member-forgets-the-epoch
proves: a member keeps the epoch across a restart
file: node/core/src/admin/epoch.rs
find: "highest: AtomicU64::new(epoch),"
replace: |2-
  highest: AtomicU64::new(0),
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::epoch::tests::epoch_survives_restart"]
---
name: member-obeys-an-earlier-operator
proves: a member refuses a write below the highest epoch that it has seen
file: node/core/src/admin/epoch.rs
find: |2-
  if epoch >= highest {
replace: |2-
  if epoch + 1 >= highest {
check: [cargo, test, --locked, -p, kvfleet-node-core, --lib, --, "admin::epoch::tests::stale_epoch_is_rejected_even_if_persisting_fails"]
