proves: entries appended after an interrupted migration are kept
file: node/src/migration/new_log.rs
find: "        if exists(&self.old)? {\n            return Ok(());"
replace: "        if exists(&self.old)? || exists(&self.new)? {\n            return Ok(());"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::crashes"]
