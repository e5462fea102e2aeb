proves: a backup agent and the members trust each other throughout a CA rotation
file: operator/src/cluster/plan/trust.rs
find: "input.clients_have_loaded || action == Action::Replace"
replace: "input.clients_have_loaded || action != Action::Replace"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, backup_agent_and_members_trust_each_other]
