proves: members without a common wire format do not connect
file: node/src/peer/hello.rs
find: ".filter(|_| common >= remote.lowest.max(self.local.lowest))"
replace: ".filter(|_| common >= remote.lowest.min(self.local.lowest))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "peer::tests::hellos"]
