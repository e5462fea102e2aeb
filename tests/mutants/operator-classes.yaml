name: a-missing-class-reaches-the-template
proves: a StorageClass that does not exist is given to no claim
file: operator/src/cluster/plan/volumes/classes.rs
find: "} else if volumes.infra.class_problem.is_some() {"
replace: "} else if volumes.replicas == 0 {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, missing_class_reaches_neither]
---
name: a-class-change-ignores-the-window
proves: no claim is replaced outside the maintenance window
file: operator/src/cluster/plan/volumes/classes.rs
find: "= &input.turn {"
replace: "= &input.restart_hold {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, class_change_waits_for_the_window]
---
name: a-class-change-ignores-the-budget
proves: a claim is deleted only if its member could stop at once
file: operator/src/cluster/plan/volumes/classes.rs
find: ".may_stop(pod) {"
replace: ".may_remove(|_| true) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, class_change_waits_for_the_window]
---
name: a-restored-claim-is-replaced
proves: only an edit of the class replaces claims
file: operator/src/cluster/observe/class_change.rs
find: ".filter(|_| moves_members)"
replace: ".filter(|_| moves_members || is_edited)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, claims_of_another_class_stay]
---
name: a-rewritten-class-is-replaced-forever
proves: a policy that sets the class of claims stops the change
file: operator/src/cluster/observe/class_change.rs
find: "|(claim, set)| claim > set"
replace: "|(claim, set)| claim == set"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, class_that_admission_rewrites]
---
name: a-late-node-fails-the-rollout
proves: a wait for a node is progress until its deadline
file: operator/src/cluster/plan/startup.rs
find: "seconds >= PROGRESS_DEADLINE_SECONDS"
replace: "seconds >= PROGRESS_DEADLINE_SECONDS / 60"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, late_node_or_slow_pull]
---
name: a-lost-quorum-waits-for-a-node
proves: a shard that loses its quorum returns to the last good template
file: operator/src/cluster/plan/startup.rs
find: "    has_served && "
replace: "    !has_served && "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lost_quorum_ends_the_wait]
