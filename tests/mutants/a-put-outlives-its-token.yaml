proves: a token that is revoked during an upload does not write
file: node/src/app/write.rs
find: "self.admit_part(admission.principal(), action, deadline).await?;"
replace: "let _ = action;"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::grants::write_is_refused"]
