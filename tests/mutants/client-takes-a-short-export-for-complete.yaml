proves: the client fails an export that has fewer records than its last line counts
file: clients/rust/src/data/transfer.rs
find: Some(count).filter(|count| *count != self.received);
replace: Some(count).filter(|count| *count < self.received);
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::transfer"]
