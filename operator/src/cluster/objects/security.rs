//! Security contexts of a member. The defaults meet the Pod Security Standard "restricted".

use k8s_openapi::api::core::v1::{PodSecurityContext, SeccompProfile, SecurityContext};
use kvfleet_crds::KvClusterSpec;

/// The user and group of the image.
const USER: i64 = 65_532;

/// Adds no ids to a context from the spec, because OpenShift rejects any id that it has not assigned.
pub fn pod(spec: &KvClusterSpec) -> PodSecurityContext {
    let mut context = spec.pod_security_context.clone().unwrap_or_else(|| PodSecurityContext {
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        ..PodSecurityContext::default()
    });
    context.run_as_non_root = Some(true);
    // Avoids a recursive ownership change of a large volume at each start.
    context.fs_group_change_policy.get_or_insert_with(|| "OnRootMismatch".to_owned());
    context.seccomp_profile.get_or_insert_with(|| SeccompProfile {
        type_: "RuntimeDefault".to_owned(),
        localhost_profile: None,
    });
    context
}

pub fn container(spec: &KvClusterSpec) -> SecurityContext {
    let mut context = spec.container_security_context.clone().unwrap_or_default();
    context.allow_privilege_escalation = Some(false);
    context.read_only_root_filesystem.get_or_insert(true);
    let capabilities = context.capabilities.get_or_insert_default();
    capabilities.drop.get_or_insert_with(|| vec!["ALL".to_owned()]);
    context
}

/// Secret files belong to root and the `fsGroup`. Without an `fsGroup`, they must be world-readable for the member to read them.
pub fn secret_mode(spec: &KvClusterSpec) -> i32 {
    match pod(spec).fs_group {
        Some(_) => 0o440,
        None => 0o444,
    }
}
