proves: a token's cached row is read again after any revocation in its tenant
file: node/src/app/principal.rs
find: "revocations != view.revocations(self.id)"
replace: "revocations > view.revocations(self.id)"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::accounts::token_is_shown"]
