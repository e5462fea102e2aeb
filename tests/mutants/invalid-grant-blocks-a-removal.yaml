proves: an invalid grant does not keep a removed one in force
file: operator/src/tenant/validate/grants.rs
find: '.filter(is_declared)'
replace: '.filter(|grant| is_declared(grant) || grant.admin)'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "tenant::validate::grants::"]
