proves: leadership is handed over before a restart
file: operator/src/cluster/plan/restart.rs
find: "true => Act::HandOver(pod)"
replace: "true => Act::Evict(pod)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::played::model::the_budget_holds"]
