proves: Ready reports a lost quorum, and a lasting one sets Stalled
file: operator/src/cluster/status/conditions.rs
find: "&& is_about_members {"
replace: "&& !is_about_members {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lasting_quorum_loss_sets_stalled]
