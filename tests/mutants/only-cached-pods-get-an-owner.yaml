proves: a pod that is missing from the cache is also deleted with its KvCluster while the StatefulSet is being replaced
file: operator/src/cluster/execute/volumes.rs
find: "for pod in pods {"
replace: "for pod in pods.into_iter().take(observed.members.iter().flat_map(|member| &member.pod_info).count()) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_pods_leave_no_pod]
