name: the-plan-runs-below-the-floor
proves: the StatefulSet of a cluster below the floor keeps its template
file: operator/src/cluster/apply.rs
find: "} else if observed.stop_required.is_some() {"
replace: "} else if observed.stop_required.is_some() && observed.shard > 99 {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_cluster_is_left_as_it_is]
---
name: a-held-level-counts-as-the-floor
proves: a shard is judged by its level, and not by the levels that its members support
file: operator/src/cluster/observe/floor.rs
find: "report.ready || report.supported_levels.highest < LEVEL_FLOOR"
replace: "report.supported_levels.highest < LEVEL_FLOOR"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "each_cluster_is_offered_only_its_own_ways"]
---
name: a-starting-group-is-below-the-floor
proves: a new or woken group is managed while it raises its level
file: operator/src/cluster/observe/floor.rs
find: "report.ready || report.supported_levels.highest < LEVEL_FLOOR"
replace: "report.level.is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "group_that_is_about_to_raise"]
---
name: silent-members-of-0-1-get-a-new-image
proves: members of 0.1.0 that are down keep their template
file: operator/src/cluster/observe/floor.rs
find: "set.applied_by_0_1.is_some()"
replace: "set.deleting"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "model::floor::edits_change_nothing"]
---
name: a-stopping-shard-counts-as-stopped
proves: no pod gets a new image before every old pod is gone
file: operator/src/cluster/observe/floor.rs
find: "is_scaled_down && !has_pods &&"
replace: "is_scaled_down &&"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "model::floor::members_woken_before_all_have_stopped"]
---
name: a-memory-cluster-is-told-to-hibernate
proves: an in-memory cluster is not advised to stop its members
file: operator/src/cluster/observe/floor.rs
find: "if !observed.cluster.spec.storage.is_in_memory() {"
replace: "if observed.shard < 99 {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "each_cluster_is_offered_only_its_own_ways"]
---
name: upgraded-members-fall-back-below-the-floor
proves: no fallback returns members to their old image after a full stop
file: operator/src/cluster/decide.rs
find: "rollout.last_good = None;"
replace: "rollout.stuck = None;"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "model::floor::failed_upgrade_is_corrected"]
---
name: a-group-is-formed-below-the-floor
proves: no group is formed from members that do not support the floor
file: operator/src/cluster/plan.rs
find: "input.formation_blocker.clone()"
replace: "input.formation_blocker.clone().filter(String::is_empty)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "model::floor::new_group_is_not_formed"]
---
name: a-tenant-is-stored-below-the-floor
proves: no Tenant is reported as applied while its cluster is below the floor
file: operator/src/tenant/plan.rs
find: "floor::obstacle(cluster).map(Acceptance::StopRequired)"
replace: "floor::obstacle(cluster).filter(String::is_empty).map(Acceptance::StopRequired)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::plan::tests::plan_follows"]
---
name: an-agent-is-replaced-below-the-floor
proves: the agent of a cluster below the floor keeps its pod
file: operator/src/backup.rs
find: "cluster.and_then(floor::obstacle)"
replace: "cluster.and_then(floor::obstacle).filter(String::is_empty)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_cluster_is_left_as_it_is]
---
name: a-restore-job-is-replaced-below-the-floor
proves: a cluster below the floor keeps its restore Job, and gets no new one
file: operator/src/restore/plan.rs
find: "and_then(floor::obstacle)"
replace: "and_then(floor::obstacle).filter(String::is_empty)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster_below_the_floor_keeps_its_job"]
---
name: woken-old-members-get-a-new-image
proves: pods of an old image keep their template before their members respond
file: operator/src/cluster/observe/floor.rs
find: "in_use.map(|known| known.highest_level)"
replace: "in_use.map(|known| known.highest_level + LEVEL_FLOOR)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "model::floor::members_woken_with_their_old_image"]
