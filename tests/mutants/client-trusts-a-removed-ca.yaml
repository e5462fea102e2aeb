proves: the Rust client follows changes of its CA file
file: clients/rust/src/data/trust.rs
find: self.file.as_ref().and_then(|file| self.replace(&fs::read(file).ok()?))
replace: self.file.as_ref().and_then(|file| self.replace(&fs::read(file.with_extension("old")).ok()?))
check: [cargo, test, --locked, -p, kvfleet-client, --lib, --, "data::tests::tls"]
