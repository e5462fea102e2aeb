proves: a token that the cluster has not signed is rejected
file: identity/src/token.rs
find: |2-
  .map_err(|_| "its signature is wrong")?;
replace: |2-
          .or(Ok::<(), &'static str>(()))?;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "auth::"]
