proves: an array whose values are all base64 is not imported without --from, because it may be a file for Consul
file: cli/src/import/source/detect/stores.rs
find: return document.is_array().then(|| consul.to_owned());
replace: return document.is_null().then(|| consul.to_owned());
check: [cargo, test, --locked, -p, kvfleet-cli, --lib, --, "import::source::detect"]
