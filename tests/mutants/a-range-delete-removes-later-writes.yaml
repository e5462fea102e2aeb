proves: a record that is written after a range delete is neither hidden nor removed by it
file: node/src/state/ranges.rs
find: revision < self.revision && key.starts_with(&self.prefix)
replace: revision != self.revision && key.starts_with(&self.prefix)
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "state::tests::ranges"]
