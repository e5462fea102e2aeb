proves: every revocation invalidates the credentials that members have cached
file: node/src/state/accounts/editor.rs
find: self.summary.revoked = self.revision();
replace: self.summary.revoked = self.summary.revoked.min(self.revision());
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::accounts::model"]
