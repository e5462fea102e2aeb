proves: a jump of the only voter's clock expires no record immediately
file: node/src/peer/clock.rs
find: |2-
          let may_jump = self.resumed || self.voters.len() > 1;
replace: |2-
          let may_jump = true;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::clock"]
