//! One step about volumes or nodes, and its words for people.

use std::fmt;

use kvfleet_crds::conditions::Reason;
use kvfleet_units::quantity;

use crate::cluster::observe::volumes::VolumeLoss;

/// Sizes are bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// These claims ask for more.
    Grow { claims: Vec<String>, to: u64 },
    /// These claims withdraw a pending request that is too large.
    Lower { claims: Vec<String>, to: u64 },
    /// None: these claims are still too small.
    AwaitGrowth { claims: Vec<String>, to: u64 },
    /// The StatefulSet goes without its pods and is made again, because its claim template cannot be changed.
    RecreateSet { size: u64 },
    /// None: that failed a moment ago.
    AwaitSet { size: u64 },
    /// The claim of a volume that is lost goes.
    DeleteLost { claim: String, loss: VolumeLoss },
    /// The claim of a member that was scaled away goes.
    DeleteRetired { claim: String, pod: String },
    /// A member that serves stops, so that its deleted claim can go.
    Evict(String),
    /// A pod that takes no part goes, so that it is made again with a new claim.
    DeletePod(String),
    /// A pod whose node is gone goes at once: no kubelet is left to confirm its end.
    ForceDelete { pod: String, node: String },
    /// None yet: for people, what a replacement waits for.
    Wait(String),
    /// The primary hands leadership to one of these members.
    TransferLeadership { from: String, to: Vec<u64> },
}

impl Action {
    /// The reason of Progressing.
    pub fn reason(&self) -> Reason {
        match self {
            Action::Grow { .. } | Action::Lower { .. } | Action::AwaitGrowth { .. } | Action::RecreateSet { .. } | Action::AwaitSet { .. } => {
                Reason::RESIZING
            }
            Action::DeleteLost { .. } | Action::Evict(_) | Action::DeletePod(_) | Action::ForceDelete { .. } | Action::Wait(_) => Reason::REPLACING_MEMBER,
            Action::DeleteRetired { .. } => Reason::SCALING,
            Action::TransferLeadership { .. } => Reason::NODE_CORDONED,
        }
    }

    /// Whether it waits for a driver or a person, which may take hours.
    pub fn is_idle(&self) -> bool {
        matches!(self, Action::AwaitGrowth { .. } | Action::AwaitSet { .. } | Action::Wait(_))
    }
}

/// A write and the wait after it have the same words, so that a repeated attempt does not change status.
impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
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
                "making the StatefulSet again, without a restart, so that new members get volumes of {}",
                quantity::format(*size)
            ),
            Action::DeleteLost { claim, loss } => write!(formatter, "deleting the volume claim {claim}: it {loss}"),
            Action::DeleteRetired { claim, pod } => write!(
                formatter,
                "deleting the volume claim {claim}: {pod} has left the group, and storage.retention.whenScaled is Delete"
            ),
            Action::Evict(pod) | Action::DeletePod(pod) => write!(formatter, "making {pod} again with a new volume: its claim was deleted"),
            Action::ForceDelete { pod, node } => write!(formatter, "deleting {pod} by force: its node {node} is gone"),
            Action::Wait(message) => formatter.write_str(message),
            Action::TransferLeadership { from, .. } => write!(formatter, "{from} hands leadership over: its node is cordoned"),
        }
    }
}
