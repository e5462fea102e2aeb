name: a-backup-pod-mounts-a-whole-secret
proves: a kvbackup pod sees only the documented keys of a Secret
file: operator/src/kvbackup/pod.rs
find: 'items: Some(keys.iter().map(|key| item(key, key)).collect()),'
replace: 'items: keys.is_empty().then(Vec::new),'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "kvbackup::tests::pod_gets_no_api_token"]
---
name: a-completed-restore-runs-again
proves: a completed restore is not run again after its Job is deleted
file: operator/src/restore.rs
find: "restore.is_completed() || restore.metadata"
replace: "restore.metadata"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, new_cluster_waits_for_its_initial_restore_once]
---
name: a-foreign-image-mounts-any-claim
proves: the author of a KvBackup cannot run an image of their own on a claim
file: operator/src/kvbackup/workload.rs
find: 'self.repository.volume.is_some() && !self.is_operator_image(image)'
replace: 'self.repository.volume.is_some() && image.is_empty()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "kvbackup::tests::foreign_image"]
---
name: a-silent-backup-agent-stays-current
proves: a backup whose agent has stopped is not shown as current
file: operator/src/backup/progress.rs
find: 'distance(point, *at) <= max_lag)'
replace: 'distance(point, *at) <= max_lag || status.is_err())'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "backup::progress::tests::silent_agent"]
---
name: a-tenant-without-a-point-counts-as-backed-up
proves: a backup is not current before every tenant has had a recovery point
file: operator/src/backup/progress.rs
find: 'if status.tenants_without_point == 0 {'
replace: 'if status.lag_ms.is_some() {'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "backup::progress::tests::restarts_do_not"]
---
name: an-old-restore-fills-a-new-cluster
proves: no other restore starts while a cluster waits for its initial restore
file: operator/src/restore/plan.rs
find: ".filter(|_| !observed.is_awaited())"
replace: ".filter(|name| name.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, initial_restore_runs_before_an_earlier_one]
---
name: any-cluster-id-acknowledges-data-loss
proves: a restore replaces records only if acknowledgeDataLoss is the id of its cluster
file: operator/src/restore/validate.rs
find: "Some(normalized(id).as_str()) == id_of(cluster)"
replace: "Some(normalized(id).len()) == id_of(cluster).map(str::len)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, acknowledgement_must_be_the_id_of_the_target]
---
name: the-status-hides-earlier-recovery-points
proves: after the removal of a shard, the status shows its recovery points as soon as the agent has found them
file: operator/src/backup/progress.rs
find: 'earliest < self.earliest_point.value;'
replace: 'false;'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "backup::progress::tests::earlier_earliest_point"]
---
name: an-evicted-agent-blocks-its-successor
proves: the operator deletes the agent's pods that have ended
file: operator/src/backup/agent.rs
find: ".take(MAX_DELETIONS)"
replace: ".take(0)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, ended_pods_of_the_agent_are_deleted]
environment: {KVFLEET_TIMEOUT_SECONDS: "60"}
fails_with: the deletion of an ended pod
---
name: a-restored-agent-is-removed-while-its-volume-fills
proves: the agent of a cluster without an id stays while Velero fills its repository
file: operator/src/backup/agent.rs
find: "|pod| is_selected(pod, &selector)).await?;"
replace: "|pod| is_selected(pod, &selector) && has_ended(pod)).await?;"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_agent_is_unchanged]
---
name: a-restored-agent-is-replaced-while-its-volume-fills
proves: no edit changes the agent's Deployment while Velero fills a volume through its pod
file: operator/src/backup/agent.rs
find: "is_selected(pod, &self.workload.selector()) || filling::mounts("
replace: "filling::mounts("
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_agent_is_unchanged]
---
name: an-agent-starts-on-an-incomplete-repository
proves: no agent starts while Velero fills its repository through another pod
file: operator/src/backup/agent.rs
find: " || filling::mounts(pod, self.workload.repository)"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_pod_of_a_job_stays]
---
name: a-restored-job-pod-is-deleted-while-its-volume-fills
proves: the ownerless pod of a drill or a restore stays while Velero fills a repository through it
file: operator/src/kvbackup/job.rs
find: "if fills_claim(pod) {"
replace: "if fills_claim(pod) && has_ended(pod) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_pod_of_a_job_stays]
---
name: a-restore-reads-an-incomplete-repository
proves: no restore starts while Velero fills its repository
file: operator/src/restore/apply.rs
find: "|pod| filling::mounts(pod, workload.repository)"
replace: "|pod| !filling::mounts(pod, workload.repository)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_pod_of_a_job_stays]
