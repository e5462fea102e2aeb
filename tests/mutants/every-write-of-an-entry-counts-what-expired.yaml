proves: an entry of many writes counts no more expired records than an entry of one
file: node/src/state/machine.rs
find: "responses.push(apply_one(&mut batch, write, index == 0)?);"
replace: "responses.push(apply_one(&mut batch, write, index < usize::MAX)?);"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::multi_write"]
