proves: a batch wakes only those readers that wait for its revision
file: node/src/state/publisher.rs
find: "self.waiters.revision.wait(revision, reached).await"
replace: |-
  let mut applied = self.applied.clone();
          while !reached() {
              applied.changed().await.map_err(|_| Stopped)?;
          }
          self.waiters.revision.wait(revision, reached).await
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::put"]
