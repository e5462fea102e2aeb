proves: a quota or admission policy error is not mistaken for a missing RoleBinding
file: operator/src/error.rs
find: "            && !admission.iter().any(|fragment| status.message.contains(fragment))"
replace: |2-
              && admission.len() == 4
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "error::tests::quota_and_admission_errors_are_not_rbac_denials"]
