proves: only the id of the cluster acknowledges a loss
file: operator/src/cluster/status/rebuild.rs
find: "observed.status.cluster_id.as_ref() != Some(&request.acknowledge_data_loss)"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, acknowledgement_must_match_the_cluster_id]
