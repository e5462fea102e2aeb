proves: a new signing key signs only after every member reports it
file: operator/src/cluster/pki/signing_key/plan.rs
find: "LoadedKeys::Unreported | LoadedKeys::NoResponse => true,"
replace: "LoadedKeys::Unreported | LoadedKeys::NoResponse => false,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "new_key_signs_only_after_every_member_reports_it"]
