proves: a join token admits only the first member that presents it
file: node/src/state/join_tokens.rs
find: |2-
          return Response::TokenSpent { member: *holder };
replace: |2-
          let _ = holder;
          return Response::TokenSpent { member };
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::tenants::join_token_is_spent"]
