proves: a stream that ends among its initial records offers no revision to resume from
file: node/src/http/resource/changes/stream.rs
find: "(!matches!(self.phase, Phase::Records(_)))"
replace: "(!matches!(self.phase, Phase::Ended))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::feeds::interrupted_initial_records"]
