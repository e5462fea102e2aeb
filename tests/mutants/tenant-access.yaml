name: recreated-namespace-adopts-retained-data
proves: the next owner of a namespace's name gets no records
file: operator/src/tenant.rs
find: "Ok(true) => NameOwner::EarlierNamespace,"
replace: "Ok(true) => NameOwner::Own,"
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_recreated_namespaces.py, -k, shop]
---
name: recreated-namespace-destroys-retained-data
proves: the next owner of a namespace's name destroys no records
file: operator/src/tenant/cleanup.rs
find: "!Box::pin(is_of_earlier_namespace(&observed)).await?"
replace: "Box::pin(is_of_earlier_namespace(&observed)).await.is_ok()"
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_recreated_namespaces.py, -k, shop]
---
name: consent-passes-to-a-later-tenant
proves: a consent names one Tenant object
file: operator/src/tenant/observe/succession.rs
find: "consent == tenant.metadata.uid.as_ref()"
replace: "consent.is_some()"
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_recreated_namespaces.py, -k, shop]
---
name: recreated-cluster-counts-as-restored
proves: only volumes in a new namespace make the operator trust names
file: operator/src/tenant/observe/succession.rs
find: "is_after(cluster_namespace_at?, issued_at)"
replace: "is_after(cluster_namespace_at?, 0)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, names_are_trusted_for_a_day]
---
name: restore-of-another-tenant-opens-a-name
proves: a restore opens only the tenants that it may create
file: operator/src/tenant/observe/succession.rs
find: "restore.spec.may_create(name)"
replace: "(restore.spec.may_create(name) || !name.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_a_restore_that_was_running]
---
name: invalid-edit-keeps-removed-access
proves: an invalid edit that removes access revokes the grant
file: operator/src/tenant/validate/grants.rs
find: "lasts && (spec.admin ||"
replace: "lasts || (spec.admin ||"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, invalid_edit_that_removes_access]
---
name: null-prefix-keeps-the-previous-grant
proves: a null prefix covers no stored rule
file: operator/src/tenant/validate/grants.rs
find: " && check_applied(spec, &applied).is_ok()"
replace: ""
prepare: [[make, build]]
check: [dev/pytest, tests/access/test_operated.py, -k, prefix_that_kubectl_drops]
fails_with: waiting for Invalid
---
name: deleted-secret-keeps-the-password
proves: a missing or unusable Secret revokes its password
file: operator/src/tenant/validate/grants.rs
find: "PasswordError::Unusable { .. })) => None,"
replace: "PasswordError::Unusable { .. })) => previous.map(|grant| grant.holder.clone()),"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_an_unread_secret]
---
name: rebooted-pod-counts-as-filling
proves: a restored pod that has run is replaced
file: operator/src/cluster/observe/pod_state.rs
find: "never_ran(pod) && containers.all(awaits_init)"
replace: "containers.all(awaits_init)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, restored_pod_is_filling_until]
---
name: maximum-ttl-extends-a-shorter-one
proves: apply-max-ttl changes only the records that would outlive the maximum
file: cli/src/records/apply_max_ttl.rs
find: "|ttl| ttl > max_seconds"
replace: "|ttl| ttl != max_seconds"
prepare: [[make, build]]
check: [dev/pytest, cli/tests/local/test_max_ttl.py]
