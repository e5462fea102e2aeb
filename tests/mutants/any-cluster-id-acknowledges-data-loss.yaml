proves: a restore replaces records only if acknowledgeDataLoss is the id of its cluster
file: operator/src/restore/validate.rs
find: "normalized(id) != cluster_id"
replace: "normalized(id).len() != cluster_id.len()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, acknowledgement_must_be_the_id_of_the_target]
