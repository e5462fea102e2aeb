proves: minGeneration ends an overlap at once
file: operator/src/tenant/apply/rotation.rs
find: "if tokens.generation == min {"
replace: "if tokens.generation < min {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::apply::rotation::tests::a_revocation_has_no_overlap"]
