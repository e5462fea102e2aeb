proves: a pod that is lost during a failed rollout returns on the last good template
file: operator/src/cluster/plan/rollout.rs
find: "(stuck(observed).is_some() || ("
replace: "(hash.is_empty() || ("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::pod_lost_during_stuck_rollout_gets_last_good_template"]
