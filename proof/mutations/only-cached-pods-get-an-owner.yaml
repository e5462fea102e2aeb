proves: a pod that the cache lacks goes with its KvCluster between two StatefulSets too
file: operator/src/cluster/execute/volumes.rs
find: "for pod in pods {"
replace: "for pod in pods.into_iter().take(observed.members.iter().flat_map(|member| &member.seen).count()) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_pods_leave_no_pod]
