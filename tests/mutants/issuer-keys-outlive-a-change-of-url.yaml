proves: the keys of an issuer never verify the tokens of another URL
file: operator/src/cluster/pki/issuers.rs
find: "stored.url == issuer.url"
replace: "stored.name == issuer.name"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "keys_are_dropped_with_their_issuer_or_its_url"]
