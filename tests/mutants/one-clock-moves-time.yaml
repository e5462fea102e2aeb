proves: correcting the shard's time takes a majority of all voters' clocks, not only of the known ones
file: node/src/peer/clock.rs
find: |2-
          let majority = self.voters.len().max(self.sorted.len()) / 2 + 1;
replace: |2-
          let majority = 1;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::clock"]
