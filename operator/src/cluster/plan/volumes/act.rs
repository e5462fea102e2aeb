//! One step about volumes or nodes, and its words for people.

use std::fmt;

use kvfleet_crds::conditions::Reason;
use kvfleet_units::quantity;

use crate::cluster::observe::volumes::Loss;

/// Sizes are bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// These claims ask for more.
    Grow { claims: Vec<String>, to: u64 },
    /// These claims withdraw a pending request that is too large.
    Lower { claims: Vec<String>, to: u64 },
    /// None: these claims are still too small.
    AwaitGrowth { claims: Vec<String>, to: u64 },
    /// The StatefulSet goes without its pods and is made again, because its claim template cannot be changed.
    RemakeSet { size: u64 },
    /// None: that failed a moment ago.
    AwaitSet { size: u64 },
    /// The claim of a volume that is lost goes.
    DeleteLost { claim: String, loss: Loss },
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
    HandOver { from: String, to: Vec<u64> },
}

impl Act {
    /// The reason of Progressing.
    pub fn reason(&self) -> Reason {
        match self {
            Act::Grow { .. } | Act::Lower { .. } | Act::AwaitGrowth { .. } | Act::RemakeSet { .. } | Act::AwaitSet { .. } => {
                Reason::RESIZING
            }
            Act::DeleteLost { .. } | Act::Evict(_) | Act::DeletePod(_) | Act::ForceDelete { .. } | Act::Wait(_) => Reason::REPLACING_MEMBER,
            Act::DeleteRetired { .. } => Reason::SCALING,
            Act::HandOver { .. } => Reason::NODE_CORDONED,
        }
    }

    /// Whether it waits for a driver or a person, which may take hours.
    pub fn is_idle(&self) -> bool {
        matches!(self, Act::AwaitGrowth { .. } | Act::AwaitSet { .. } | Act::Wait(_))
    }
}

/// A write and the wait after it have the same words, so that a repeated attempt does not change status.
impl fmt::Display for Act {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Act::Grow { claims, to } | Act::AwaitGrowth { claims, to } => write!(
                formatter,
                "expanding the volume claims {} to {}: `kubectl describe pvc` shows the storage driver's progress",
                claims.join(", "),
                quantity::text(*to)
            ),
            Act::Lower { claims, to } => write!(
                formatter,
                "lowering the pending request of the volume claims {} to {}",
                claims.join(", "),
                quantity::text(*to)
            ),
            Act::RemakeSet { size } | Act::AwaitSet { size } => write!(
                formatter,
                "making the StatefulSet again, without a restart, so that new members get volumes of {}",
                quantity::text(*size)
            ),
            Act::DeleteLost { claim, loss } => write!(formatter, "deleting the volume claim {claim}: it {loss}"),
            Act::DeleteRetired { claim, pod } => write!(
                formatter,
                "deleting the volume claim {claim}: {pod} has left the group, and storage.retention.whenScaled is Delete"
            ),
            Act::Evict(pod) | Act::DeletePod(pod) => write!(formatter, "making {pod} again with a new volume: its claim was deleted"),
            Act::ForceDelete { pod, node } => write!(formatter, "deleting {pod} by force: its node {node} is gone"),
            Act::Wait(what) => formatter.write_str(what),
            Act::HandOver { from, .. } => write!(formatter, "{from} hands leadership over: its node is cordoned"),
        }
    }
}
