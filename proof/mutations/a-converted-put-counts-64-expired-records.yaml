proves: a converted put has the outcome that release 0.1.0 acknowledged
file: node/src/state/draft/expiry.rs
find: "while self.tables.counting() {"
replace: "while self.tables.counting() && self.tables.clock_ms == 0 {"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "migration::tests::conversion::rows_converted"]
