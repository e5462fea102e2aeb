proves: a certificate that no peer accepts is replaced without the admin channel
file: operator/src/cluster/plan/trust.rs
find: "own.is_valid_under(cert, input.now)"
replace: "own.is_signed_by(cert)"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, old_ca_recovers_cluster]
