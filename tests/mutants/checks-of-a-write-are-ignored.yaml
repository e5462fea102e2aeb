proves: a write with a failed check changes nothing
file: node/src/state/write.rs
find: "        for (index, check) in (0..).zip(&self.checks) {"
replace: "        for (index, check) in (0..).zip(&self.checks).take(0) {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::multi_op", "state::tests::model"]
