proves: members that respond without a leader are not reported as missing while an election may be in progress
file: operator/src/cluster/status/conditions.rs
find: "&& !(in_election && is_member(polled))"
replace: "&& !(in_election && is_member(polled) && member.ready)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::election_keeps_available_for_the_grace_period"]
