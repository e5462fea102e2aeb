name: a-sidecar-hides-a-failed-restore
proves: a failed exit of kvbackup is a failure while a sidecar runs
file: operator/src/kvbackup/outcome.rs
find: '(exit.exit_code != 0)'
replace: '(exit.exit_code < 0)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, sidecar_neither_delays]
---
name: a-sidecar-reports-for-kvbackup
proves: the result comes from the container kvbackup, wherever it is in the list
file: operator/src/kvbackup/outcome.rs
find: 'container.name == BACKUP_APPLICATION'
replace: 'container.name.len() <= BACKUP_APPLICATION.len()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, sidecar_neither_delays]
---
name: inherited-labels-make-a-member
proves: no inherited label puts a kvbackup pod behind the Services of the members
file: operator/src/kvbackup/inherit.rs
find: 'labels.extend(workload.own_labels());'
replace: 'labels = workload.own_labels().into_iter().chain(labels).collect();'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, every_pod_inherits]
---
name: a-restore-runs-in-a-hibernated-cluster
proves: hibernation stops the Job of a restore
file: operator/src/restore/plan.rs
find: 'is_some_and(is_hibernated) => Step::Replace(job)'
replace: 'is_some_and(is_hibernated) => Step::Follow(job, pod)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, hibernation_stops_a_restore]
