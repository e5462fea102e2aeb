proves: a page or an increment is stored only if it has all its entries
file: backup/src/members/stream.rs
find: Some(end) if end.entries == self.entries => Ok(()),
replace: Some(end) if end.entries >= self.entries => Ok(()),
check: [cargo, test, --locked, -p, kvfleet-backup, --lib, --, "members::stream"]
