proves: a discovery document must name the configured issuer
file: operator/src/runtime/issuers/discovery.rs
find: "if discovery.issuer != url {"
replace: "if discovery.issuer.is_empty() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "discovery_document_of_another_issuer_is_rejected"]
