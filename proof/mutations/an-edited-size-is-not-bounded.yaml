proves: a size that was edited makes no more places than a cluster can have pods
file: operator/src/cluster/observe/set.rs
find: "recorded.or(of_set).map(|pods| pods.min(MOST_PODS))"
replace: "recorded.or(of_set)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::set::tests::an_edited_number_of_pods_is_bounded"]
