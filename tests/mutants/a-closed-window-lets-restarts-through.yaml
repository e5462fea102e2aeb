proves: no restart begins outside the maintenance window
file: operator/src/cluster/plan/rollout.rs
find: "|window| window.is_open(observed.now)"
replace: "|window| window.is_open(observed.now) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::window_delays_rollout_but_not_replacement"]
