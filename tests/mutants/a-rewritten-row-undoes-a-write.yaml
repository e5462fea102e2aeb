proves: freeing disk space never puts an old value over a newer one
file: node/src/storage/engine.rs
find: |2-
          let _between_batches = self.lock();
replace: |2-
          drop(self.lock());
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "storage::maintenance::tests::rewriting_a_row"]
