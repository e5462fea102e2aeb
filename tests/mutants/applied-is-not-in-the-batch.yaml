proves: rows and the id of the entry that wrote them become durable together
file: node/src/state/batch.rs
find: |2-
          self.put_meta(keys::APPLIED, encode_applied(applied));
replace: |2-
          let _ = encode_applied(applied);
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::crash"]
