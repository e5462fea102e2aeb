proves: a stream that ends among its initial records offers no revision to resume from
file: node/src/http/resource/changes/stream.rs
find: "(!matches!(self.next, Next::Records(_)))"
replace: "(!matches!(self.next, Next::Nothing))"
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::feeds::a_stream_that_ends_among"]
