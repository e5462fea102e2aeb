//! Builds the members' ServiceAccount. It has no permissions and its token is not mounted, because members never use the API server.

use k8s_openapi::api::core::v1::ServiceAccount;

use super::metadata::metadata;
use crate::cluster::validate::Validated;

pub(super) fn build(validated: &Validated) -> Option<ServiceAccount> {
    if validated.spec.service_account_name.is_some() {
        return None;
    }
    Some(ServiceAccount {
        metadata: metadata(validated, validated.names.service_account(), validated.names.labels()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    })
}
