proves: a group whose StatefulSet is deleted keeps the pods that its data needs
file: operator/src/cluster/observe/sizing.rs
find: "existing.max(claims::required_pods(names, id, claims))"
replace: "existing.max(claims::required_pods(names, id.filter(|_| false), claims))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::size_without_set_covers_own_claims"]
