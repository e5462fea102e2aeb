proves: the token of a removed grant stays invalid when a grant of that name is added again
file: node/src/app/principal.rs
find: "grant.revision == *revision"
replace: "grant.revision >= *revision"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::grant_edits"]
