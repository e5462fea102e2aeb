proves: tls.secretName cannot expose a Secret of another type
file: operator/src/cluster/pki/data_certificate.rs
find: "secret.type_.as_deref() != Some(SECRET_TYPE)"
replace: "secret.type_.is_none()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "unusable_secret_is_rejected"]
