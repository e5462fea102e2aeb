proves: no restart begins outside the maintenance window
file: operator/src/cluster/plan/rollout.rs
find: "|window| window.is_open(observed.now)"
replace: "|window| window.is_open(observed.now) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::played::model::rollouts::a_window_delays"]
