proves: a certificate that no peer accepts is replaced without the admin channel
file: operator/src/cluster/plan/trust.rs
find: "own.is_valid_under(one, evidence.now)"
replace: "own.is_signed_by(one)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, the_old_ca_heals]
