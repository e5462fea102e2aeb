//! The actions on volumes and nodes, and their status messages.

use std::fmt;

use kvfleet_crds::conditions::Reason;
use kvfleet_units::quantity;

use crate::cluster::observe::volumes::VolumeLoss;

/// One step for a volume or node. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Raise the storage request of these PVCs.
    Grow { claims: Vec<String>, to: u64 },
    /// Lower a pending request of these PVCs that is too large.
    Lower { claims: Vec<String>, to: u64 },
    /// Wait for these PVCs to be expanded.
    AwaitGrowth { claims: Vec<String>, to: u64 },
    /// Delete the StatefulSet without its pods and recreate it, because its PVC template is immutable.
    RecreateSet { size: u64 },
    /// Wait before retrying a failed `RecreateSet`.
    AwaitSet { size: u64 },
    /// Like `RecreateSet`, for the classes of the PVC template.
    ChangeTemplate,
    /// Delete a PVC of a previous class that has no volume.
    DeleteUnused(String),
    /// Delete a member's PVC, so that its replacement has this StorageClass.
    DeleteOutdated { claim: String, class: String },
    /// Transfer leadership to one of these members, before the primary's PVC is deleted.
    StepDown { from: String, to: Vec<u64> },
    /// Set the VolumeAttributesClass of a PVC.
    Modify { claim: String, class: String },
    /// Wait during a change of class. Holds the reason, for status.
    AwaitClass(String),
    /// Delete the PVC of a lost volume.
    DeleteLost { claim: String, loss: VolumeLoss },
    /// Delete the PVC of a member that a scale-down removed.
    DeleteRetired { claim: String, pod: String },
    /// Evict a serving member, so that the deletion of its PVC can finish.
    Evict(String),
    /// Delete a pod that does not serve, so that it is recreated with a new PVC.
    DeletePod(String),
    /// Force-delete a pod whose node was deleted, because no kubelet is left to confirm its termination.
    ForceDelete { pod: String, node: String },
    /// Wait before a replacement. Holds the reason, for status.
    Wait(String),
    /// Transfer leadership to one of these members.
    TransferLeadership { from: String, to: Vec<u64> },
}

impl Action {
    /// The reason of the Progressing condition.
    pub fn reason(&self) -> Reason {
        match self {
            Action::Grow { .. }
            | Action::Lower { .. }
            | Action::AwaitGrowth { .. }
            | Action::RecreateSet { .. }
            | Action::AwaitSet { .. } => Reason::RESIZING,
            Action::DeleteLost { .. } | Action::Evict(_) | Action::DeletePod(_) | Action::ForceDelete { .. } | Action::Wait(_) => {
                Reason::REPLACING_MEMBER
            }
            Action::ChangeTemplate
            | Action::DeleteUnused(_)
            | Action::DeleteOutdated { .. }
            | Action::StepDown { .. }
            | Action::Modify { .. }
            | Action::AwaitClass(_) => Reason::CHANGING_VOLUMES,
            Action::DeleteRetired { .. } => Reason::SCALING,
            Action::TransferLeadership { .. } => Reason::NODE_CORDONED,
        }
    }

    /// Whether the action waits for a storage driver or a user, which may take hours.
    pub fn is_idle(&self) -> bool {
        matches!(
            self,
            Action::AwaitGrowth { .. } | Action::AwaitSet { .. } | Action::AwaitClass(_) | Action::Wait(_)
        )
    }
}

/// A write and the wait after it have the same message, so that a retry does not change status.
impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Growth.
            Action::Grow { claims, to } | Action::AwaitGrowth { claims, to } => write!(
                formatter,
                "expanding the volume claims {} to {}: `kubectl describe pvc` shows the storage driver's progress",
                claims.join(", "),
                quantity::format(*to)
            ),
            Action::Lower { claims, to } => write!(
                formatter,
                "lowering the pending request of the volume claims {} to {}",
                claims.join(", "),
                quantity::format(*to)
            ),
            Action::RecreateSet { size } | Action::AwaitSet { size } => write!(
                formatter,
                "recreating the StatefulSet, without a restart, so that new members get volumes of {}",
                quantity::format(*size)
            ),

            // Lost and retired volumes.
            Action::DeleteLost { claim, loss } => write!(formatter, "deleting the volume claim {claim}: it {loss}"),
            Action::DeleteRetired { claim, pod } => write!(
                formatter,
                "deleting the volume claim {claim}: {pod} has left the group, and storage.retention.whenScaled is Delete"
            ),
            Action::Evict(pod) | Action::DeletePod(pod) => write!(formatter, "recreating {pod} with a new volume: its claim was deleted"),
            Action::ForceDelete { pod, node } => write!(formatter, "deleting {pod} by force: its node {node} is gone"),

            // A change of class.
            Action::ChangeTemplate => {
                formatter.write_str("recreating the StatefulSet, without a restart, so that new volumes get the new class")
            }
            Action::DeleteUnused(claim) => write!(
                formatter,
                "deleting the volume claim {claim}: it has a previous class, and no volume"
            ),
            Action::DeleteOutdated { claim, class } => write!(
                formatter,
                "deleting the volume claim {claim}: its member moves to the StorageClass {class}"
            ),
            Action::StepDown { from, .. } => write!(formatter, "transferring leadership from {from}: it gets a new volume next"),
            Action::Modify { claim, class } => write!(formatter, "setting the VolumeAttributesClass of {claim} to {class}"),

            // Waits and drains.
            Action::Wait(message) | Action::AwaitClass(message) => formatter.write_str(message),
            Action::TransferLeadership { from, .. } => write!(formatter, "transferring leadership from {from}: its node is cordoned"),
        }
    }
}
