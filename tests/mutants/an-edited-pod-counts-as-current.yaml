proves: a pod of a manually edited template is outdated
file: operator/src/cluster/observe/pods.rs
find: "contains_key(ANNOTATION_EDITED)"
replace: "is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_pods_of_edited_template_are_outdated]
