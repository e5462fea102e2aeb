name: a-lost-tenants-stage-is-dropped
proves: a sealed stage is kept while it may be the only copy
file: operator/src/cluster/moves/plan.rs
find: "if !is_redundant {"
replace: "if !is_redundant && from == 0 {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-move-is-finished-before-members-know-the-target
proves: no member loses track of a moved tenant
file: operator/src/cluster/moves/plan.rs
find: "is_due && self.reports.has_stale_member"
replace: "!is_due && self.reports.has_stale_member"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-move-is-finished-on-an-old-commit
proves: the source keeps its copy if the target has lost the commit
file: operator/src/cluster/moves/plan.rs
find: "commit == Some(Commit::Confirmed) && is_due"
replace: "commit.is_some() && is_due"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-rebuilt-source-counts-as-a-deletion
proves: a sealed stage is kept if its source has lost log entries
file: operator/src/cluster/moves/plan.rs
find: "has_same_log && phase"
replace: "(has_same_log || from > 0) && phase"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-restore-overtakes-a-move
proves: a restore starts only after moves have ended
file: operator/src/restore/validate.rs
find: "status.moves.iter().any("
replace: "status.moves.iter().skip(1).any("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "restore::validate::"]
---
name: a-retired-claim-revives-its-shard
proves: a removed shard stays removed
file: operator/src/cluster/shards.rs
find: " && !claims::is_retired(claim)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
---
name: a-running-shard-keeps-retired-claims
proves: claims that hold tenants again are not treated as empty
file: operator/src/cluster/moves/removal.rs
find: "is_retired(claim) != value.is_some()"
replace: "!is_retired(claim) && value.is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_own_claims_are_retired_and_reinstated]
---
name: a-second-copy-is-moved
proves: an outdated copy does not become the current one by moving
file: operator/src/cluster/moves/plan.rs
find: "Some([first, second, ..])"
replace: "Some([first, second, _, ..])"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-shard-with-a-stage-is-removed
proves: the target of a move is not removed
file: operator/src/cluster/moves/plan.rs
find: " || one.entry.to == shard"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-shard-with-tenants-is-removed
proves: only a shard that reports no tenant is removed
file: operator/src/cluster/moves/plan.rs
find: "report.tenants == 0"
replace: "report.tenants <= 1"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: an-omitted-field-empties-shards
proves: a recreated KvCluster with too few shards moves no tenant
file: operator/src/cluster/shard.rs
find: "status.most_shards >= Some(running)"
replace: "status.most_shards <= Some(running)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
---
name: a-silent-shard-counts-as-unformed
proves: a shard with data is not removed without its report
file: operator/src/cluster/moves/admin.rs
find: "claims::is_formed(claim) && !claims"
replace: "claims::is_formed(claim) && claims"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: an-equal-copy-confirms-a-commit
proves: only a later copy lets the source delete its own
file: operator/src/cluster/moves/admin.rs
find: "> Some(moves)"
replace: ">= Some(moves)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: an-older-source-replaces-a-sealed-stage
proves: a stage that is newer than its source is kept
file: operator/src/cluster/moves/plan.rs
find: "entry.phase == MovePhase::Switching || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::moves::"]
---
name: a-move-is-finished-before-its-backup
proves: the source keeps its rows until every backup has the tenant
file: operator/src/cluster/moves/plan.rs
find: "if pending.is_empty()"
replace: "if pending.len() < 2"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, source_keeps_its_rows]
