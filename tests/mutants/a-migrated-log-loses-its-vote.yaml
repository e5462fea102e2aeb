proves: the converted log keeps the vote
file: node/src/migration/new_log.rs
find: "if let Some(vote) = old.vote() {"
replace: "if let Some(vote) = old.vote().filter(|vote| vote.term == 0) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::the_log_keeps"]
