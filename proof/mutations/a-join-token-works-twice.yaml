proves: a join token lets in only the first that shows it
file: node/src/state/join_tokens.rs
find: |2-
          return Response::TokenSpent { member: *holder };
replace: |2-
          let _ = holder;
          return Response::TokenSpent { member };
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::tenants::join_token_is_spent"]
