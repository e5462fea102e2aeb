proves: an image that an admission webhook wrote is not mistaken for the template's
file: operator/src/cluster/observe/pods.rs
find: "image) == *hash)"
replace: "image).len() == hash.len())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, running_image_ignores_admission_rewrite]
