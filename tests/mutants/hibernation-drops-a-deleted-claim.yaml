proves: pods are not stopped while only they keep a claim
file: operator/src/cluster/observe/hibernation.rs
find: "pods().any(|pod| !pod.deleting)"
replace: "pods().any(|pod| pod.deleting)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, deleted_claim_blocks_hibernation]
