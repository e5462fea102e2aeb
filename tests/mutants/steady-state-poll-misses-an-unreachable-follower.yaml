proves: a follower that the primary can no longer reach ends the steady state
file: operator/src/cluster/steady_state.rs
find: "age < MAX_SILENCE_MS"
replace: "age < MAX_SILENCE_MS * 1_000"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::steady_state::tests::"]
