proves: a member of another cluster is refused, even when its certificate is of the same authority
file: identity/src/verifier.rs
find: Ok(found) if accepted.iter().any(|name| canonical(name) == canonical(&found)) => return Ok(()),
replace: Ok(found) if accepted.iter().any(|name| name.rsplit('/').next() == found.rsplit('/').next()) => return Ok(()),
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "raft::tests::peer_rejection"]
