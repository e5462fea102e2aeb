proves: an image that admission wrote is not taken for the template's
file: operator/src/cluster/observe/pods.rs
find: "image) == *hash)"
replace: "image).len() == hash.len())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, running_image_ignores_admission_rewrite]
