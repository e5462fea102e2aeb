proves: a tenant does not see the cause of an internal error
file: node/src/protocol/problem.rs
find: "ProposeError::Failed(reason) => internal_detail(reason),"
replace: "ProposeError::Failed(reason) => reason.clone(),"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "protocol::problem::tests"]
