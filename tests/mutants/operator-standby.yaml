name: a-standby-creates-empty-tenants
proves: a Tenant of a standby is not placed before its tenant is committed
file: operator/src/tenant/plan.rs
find: '=> stored.is_none(),'
replace: '=> stored.is_some(),'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, tenants_are_adopted_as_they_are_promoted]
---
name: a-standby-loses-a-shard
proves: a shard with the stages of a standby is not removed as empty
file: operator/src/cluster/moves.rs
find: 'standby.as_deref().or(cluster.awaited_restore())?'
replace: 'standby.as_deref()?'
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, standby_keeps_its_shards]
---
name: a-promotion-hides-tenants-without-data
proves: a promotion names the Tenants that got no data
file: operator/src/restore/standby.rs
find: 'if !without_data.is_empty() {'
replace: 'if without_data.len() == 1 {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, promotion_warns_of_tenants]
---
name: the-operator-trusts-an-old-point
proves: Current is false above two minutes of lag
file: operator/src/restore/standby.rs
find: '> MAX_STANDBY_LAG_MS.cast_signed()'
replace: '> 2 * MAX_STANDBY_LAG_MS.cast_signed()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, standby_is_current_only_if]
---
name: a-stale-standby-status-counts-as-current
proves: the metric of a standby needs a recent report
file: operator/src/restore/metrics.rs
find: '!standby.is_stale(now)'
replace: '!standby.is_stale(now) || standby.loaded > 0'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, standby_without_a_report]
---
name: a-silent-follower-stays-current
proves: a change of Current is written at once
file: operator/src/restore/standby.rs
find: 'summary(stored) == summary(new)'
replace: 'summary(stored).1 == summary(new).1'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, standby_without_a_report]
---
name: a-follower-gives-up
proves: a refusal does not stop a follower
file: operator/src/restore/standby.rs
find: 'mode == Some(StandbyMode::Force) && !reason'
replace: 'mode.is_some() && !reason'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, follower_is_retried_for_ever]
---
name: a-promotion-waits-for-the-follower
proves: a new mode replaces the Job even during a load
file: operator/src/restore/plan.rs
find: 'if has_old_mode ||'
replace: 'if (has_old_mode && needs_restart) ||'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, promotion_waits_for_neither]
---
name: a-standby-runs-in-a-serving-cluster
proves: only an initial restore can be a standby
file: operator/src/restore/validate.rs
find: '} else if observed.is_standby() {'
replace: '} else if observed.cluster.is_some() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, standby_needs_a_waiting_cluster]
---
name: read-only-leaves-tenants-writable
proves: maintenance.readOnly caps the access of each tenant
file: operator/src/tenant/validate/resolve.rs
find: 'read_only.then_some(Access::ReadOnly)'
replace: 'read_only.then_some(Access::ReadWrite)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, read_only_cluster]
