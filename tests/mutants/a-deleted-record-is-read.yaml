proves: a record that a range delete hides is not read by its key
file: node/src/state/view.rs
find: "let visible = !header.is_expired(self.effective_time(now_ms)) && !self.is_hidden(tenant, key, &header);"
replace: "let visible = !header.is_expired(self.effective_time(now_ms));"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
