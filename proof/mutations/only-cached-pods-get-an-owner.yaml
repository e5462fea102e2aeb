proves: a pod that the cache lacks goes with its KvCluster between two StatefulSets too
file: operator/src/cluster/execute/volumes.rs
find: "for pod in pods {"
replace: "for pod in pods.into_iter().take(observed.members.iter().flat_map(|member| &member.pod_info).count()) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_pods_leave_no_pod]
