//! Trims PVCs before they are cached.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus};

/// Keeps the metadata, sizes, volume name, phase and the conditions that report an expansion.
pub(super) fn trim(claim: &mut PersistentVolumeClaim) {
    claim.metadata.managed_fields = None;
    claim.metadata.finalizers = None;
    claim.spec = claim.spec.take().map(|spec| PersistentVolumeClaimSpec {
        resources: spec.resources,
        volume_name: spec.volume_name,
        ..PersistentVolumeClaimSpec::default()
    });
    claim.status = claim.status.take().map(|status| PersistentVolumeClaimStatus {
        phase: status.phase,
        capacity: status.capacity,
        conditions: status.conditions,
        ..PersistentVolumeClaimStatus::default()
    });
}
