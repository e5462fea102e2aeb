proves: a kvbackup pod sees only the documented keys of a Secret
file: operator/src/kvbackup/pod.rs
find: 'items: Some(keys.iter().map(|key| item(key, key)).collect()),'
replace: 'items: keys.is_empty().then(Vec::new),'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "kvbackup::tests::pod_gets_no_api_token"]
