name: starting-pod-of-a-restored-cluster-is-recreated
proves: a lost status does not make a cluster new
file: operator/src/cluster/plan/recreate.rs
find: "Formation::Formed\n    } else {"
replace: "Formation::Pending\n    } else {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, starting_pod_on_a_formed_claim]
---
name: pod-is-recreated-while-its-volume-is-filled
proves: the start timeout spares a pod whose volume is being filled
file: operator/src/cluster/plan/recreate.rs
find: "|pod| !pod.filling"
replace: "|_| true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, overdue_pod_is_kept]
---
name: rollout-restarts-a-pod-whose-volume-is-filled
proves: a rollout spares a pod whose volume is being filled
file: operator/src/cluster/observe/pods.rs
find: "if pod.filling {"
replace: "if false {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, outdated_pod_stays_until]
---
name: rebuild-overtakes-restored-members
proves: no rebuild is accepted before restored members could start
file: operator/src/cluster/status/rebuild.rs
find: "is_filling(member) || is_starting(member)"
replace: "is_filling(member) && is_starting(member)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_is_refused_until_restored]
---
name: restore-counts-as-a-change-of-class
proves: restored claims of another class are kept
file: operator/src/cluster/observe/class_change.rs
find: "seen > Some(0) && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, claims_of_another_class_stay_in_every_shard]
---
name: unused-claim-is-replaced-before-its-pod
proves: no outdated pod gets a new claim
file: operator/src/cluster/plan/volumes/classes.rs
find: "restart::recreate(input)"
replace: "None::<()>"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, outdated_pods_are_replaced_before]
---
name: unobserved-scale-up-is-reverted
proves: mostPods is recorded before a manual scale-up is reverted
file: operator/src/cluster/execute/stateful_set.rs
find: " && live.replicas <= seen.replicas"
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, scale_up_that_the_cache_lacks]
---
name: restored-tenant-is-deleted-without-its-data
proves: the finalizer waits for the members of a restored cluster
file: operator/src/tenant/cleanup.rs
find: "|| has_formed_claim "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, deleted_tenant_waits_for_the_restored]
---
name: signing-key-is-dropped-before-tenants-return
proves: a restored Tenant can prove its tokens during a rotation
file: operator/src/cluster/pki/signing_key/rotation.rs
find: "is_restoring || "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_signing_key_stays]
---
name: restored-shard-stays-retired
proves: a restored shard must prove again that it is empty
file: operator/src/cluster/shards.rs
find: "count.max(removal::restored_count(context, cluster))"
replace: "count"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restored_shard_with_retired_claims]
---
name: restored-cluster-trusts-the-log-of-a-move
proves: a sealed stage is kept if its source may have been rebuilt
file: operator/src/cluster/moves/admin.rs
find: "founder.or(observed.cluster.metadata.uid.as_deref())"
replace: "founder"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, restore_keeps_the_only_copy]
