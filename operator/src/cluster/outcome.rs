//! What came of one look at a cluster, for status to tell.
//!
//! In: the steps, each of which notes what stopped it. Out: [`Outcome`]. Absent: the words for people.

use std::time::Duration;

use kvfleet_crds::cluster::TrustStatus;

use super::{observe::blockers::PodBlocker, plan::Step, validate::Validated};
use crate::error::Error;

/// How long a cluster that was well may look otherwise before status says so.
pub const STATUS_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// What came of the steps. By default they have not begun.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The validated spec, if there is one.
    pub validated: Option<Validated>,
    /// The step that was due.
    pub step: Option<Step>,
    /// What stopped the objects, the formation or the label.
    pub error: Option<Error>,
    /// The certificates, as they were found last.
    pub trust: Option<TrustStatus>,
    /// What stopped the settings.
    pub settings_error: Option<Error>,
    /// While it is paused, the objects that are not as the spec says.
    pub drifted: Vec<String>,
    /// What keeps pods from running.
    pub blockers: Vec<PodBlocker>,
    /// The pods whose clock stays wrong.
    pub skewed: Vec<String>,
    /// For how long every pass has met trouble of the kind that is not merely waited for.
    pub failing_for: Duration,
    /// Whether the group was formed a moment ago.
    pub is_just_formed: bool,
    /// For how long no look has shown a leader and a quorum.
    pub unavailable_for: Duration,
}

impl Outcome {
    /// Nothing was carried out.
    pub fn failed(error: Error) -> Self {
        Outcome {
            error: Some(error),
            ..Outcome::default()
        }
    }
}
