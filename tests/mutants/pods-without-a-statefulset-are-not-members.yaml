proves: a Secret that members use is not recreated because the StatefulSet is missing
file: operator/src/cluster/observe/pods.rs
find: "observed.has_stateful_set || (has_formation && observed"
replace: "observed.has_stateful_set || (!has_formation && observed"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::pods::tests::orphaned_pods_are_members_unless_of_earlier_cluster"]
