proves: a converted put has the outcome that release 0.1.0 acknowledged
file: node/src/state/batch/expiry.rs
find: "while self.tables.has_uncounted() {"
replace: "while self.tables.has_uncounted() && self.tables.clock_ms == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
