//! Adjusts the conditions during first start, hibernation, rebuild, CA rotation and changes of TLS.
//!
//! Members that are absent on purpose are not reported as lost. Problems with another cause are never hidden.

use kvfleet_crds::{
    cluster::RebuildPhase,
    conditions::{ConditionStatus, ConditionType, Observation, Reason, find},
};

use super::{quorum_loss, rebuild};
use crate::cluster::observe::{
    Member, Observed,
    hibernation::{self, HibernationPhase},
};
use crate::cluster::outcome::Outcome;
use crate::cluster::plan::Step;

const HIBERNATED_MESSAGE: &str = "the members are stopped and their volumes kept: set maintenance.hibernated to false to start them";

pub(super) struct MaintenanceState {
    hibernation: Option<HibernationPhase>,
    /// Whether the group has just been formed and has not had all members ready yet.
    is_starting: bool,
    missing_claims: Vec<String>,
    is_any_pod_ready: bool,
    is_any_pod_blocked: bool,
    quorum_advice: String,
    has_error: bool,
    rebuilding: Option<String>,
    rebuild_rejection: Option<String>,
    rotation: Option<String>,
    tls_step: Option<String>,
    tls_problem: Option<(Reason, String)>,
}

impl MaintenanceState {
    pub(super) fn of(observed: &Observed, outcome: &Outcome) -> Self {
        let trust = outcome.trust.as_ref().or(observed.status.trust.as_ref());
        let tls = outcome.tls.as_ref().map_or(&observed.status.tls, |tls| &tls.status);
        let rejected = rebuild::record(observed).filter(|record| record.phase == RebuildPhase::Refused);
        let progressing = find(&observed.status.conditions, ConditionType::PROGRESSING);
        MaintenanceState {
            is_starting: outcome.is_just_formed && progressing.is_some_and(|before| before.reason == Reason::FORMING.as_str()),
            hibernation: hibernation::phase(observed),
            missing_claims: hibernation::missing_claims(observed),
            is_any_pod_ready: observed.members.iter().any(Member::is_pod_ready),
            is_any_pod_blocked: !outcome.blockers.is_empty(),
            quorum_advice: quorum_loss::advice(observed),
            has_error: outcome.error.as_ref().is_some_and(|error| !error.is_pending()),
            rebuilding: match &outcome.step {
                Some(Step::Rebuild(action)) => Some(action.to_string()),
                _ => None,
            },
            rebuild_rejection: rejected.map(|record| record.message),
            rotation: trust.and_then(|trust| trust.rotation.clone()).filter(|_| observed.shard == 0),
            // The overlap lasts a day and needs no work, so the cluster is Ready meanwhile.
            tls_step: tls
                .as_ref()
                .filter(|tls| tls.overlap_ends_at.is_none())
                .and_then(|tls| tls.step.clone())
                .filter(|_| observed.shard == 0),
            tls_problem: outcome.tls.as_ref().and_then(|tls| tls.problem.clone()),
        }
    }

    pub(super) fn amend(&self, available: &mut Observation, progressing: &mut Observation, degraded: &mut Observation) {
        let is_idle = progressing.reason == Reason::CONVERGED;
        let awaits_settings = progressing.reason == Reason::ROLLING_OUT;
        let keep_progressing = self.has_error || progressing.reason == Reason::PAUSED;
        let mut progress = |status, reason, message: &str| {
            if !keep_progressing || is_idle {
                set(progressing, status, reason, message);
            }
        };
        let members_missing = [Reason::MEMBER_MISSING, Reason::MEMBERS_UNREACHABLE].contains(&degraded.reason);
        let is_available = available.status == ConditionStatus::True;
        match &self.hibernation {
            Some(HibernationPhase::Blocked(claim)) => {
                let message = format!(
                    "hibernation is blocked: the volume claim {claim} is deleted or lost, and stopping its pod would lose the data"
                );
                progress(true, Reason::HIBERNATING, &message);
            }
            Some(phase @ (HibernationPhase::Stopping | HibernationPhase::Hibernated)) => {
                let loss = (!self.missing_claims.is_empty()).then(|| {
                    format!(
                        "the members are stopped, and volume claims are deleted or lost ({}): restore them, or set \
                         maintenance.hibernated to false, which replaces them if a majority has its data",
                        self.missing_claims.join(", ")
                    )
                });
                let stopped = loss.as_deref().unwrap_or(HIBERNATED_MESSAGE);
                match phase {
                    HibernationPhase::Hibernated => progress(false, Reason::HIBERNATED, stopped),
                    _ => progress(true, Reason::HIBERNATING, "the members are flushing their data and stopping"),
                }
                if !(is_available && self.is_any_pod_ready) {
                    set(available, false, Reason::HIBERNATED, stopped);
                }
                if loss.is_some() && (members_missing || degraded.reason == Reason::HEALTHY) {
                    set(degraded, true, Reason::MEMBER_MISSING, stopped);
                } else if members_missing {
                    set(degraded, false, Reason::HEALTHY, "nothing is wrong");
                }
            }
            Some(HibernationPhase::Waking)
                if !self.is_any_pod_blocked && (members_missing || (!is_available && degraded.reason == Reason::HEALTHY)) =>
            {
                let message = "the members are starting after hibernation";
                progress(true, Reason::WAKING, message);
                set(degraded, false, Reason::HEALTHY, "nothing is wrong");
                if !is_available {
                    set(available, false, Reason::WAKING, message);
                }
            }
            None if self.is_starting && !self.is_any_pod_blocked && (members_missing || awaits_settings || !is_available) => {
                let message = "the group is formed, and its members are getting ready";
                progress(true, Reason::FORMING, message);
                if members_missing {
                    set(degraded, false, Reason::HEALTHY, "nothing is wrong");
                }
                if available.reason == Reason::QUORUM_LOST {
                    set(available, false, Reason::NOT_FORMED, message);
                }
            }
            Some(HibernationPhase::Waking) | None => match (&self.rebuilding, &self.rotation) {
                (Some(message), _) => progress(true, Reason::REBUILDING, message),
                (_, Some(message)) if is_idle => progress(true, Reason::ROTATING_TRUST, message),
                _ => {}
            },
        }
        if progressing.reason == Reason::CONVERGED
            && let Some(step) = &self.tls_step
        {
            set(progressing, true, Reason::CHANGING_TLS, step);
        }
        if let Some((reason, message)) = &self.tls_problem
            && degraded.reason == Reason::HEALTHY
        {
            set(degraded, true, *reason, message);
        }
        if available.reason == Reason::QUORUM_LOST {
            available.message = format!("{}. {}", available.message, self.quorum_advice);
        }
        match &self.rebuild_rejection {
            Some(rebuild_rejection) if degraded.status == ConditionStatus::True => {
                let message = format!("{rebuild_rejection}. Also: {}", degraded.message);
                set(degraded, true, Reason::REBUILD_REFUSED, &message);
            }
            Some(rebuild_rejection) => set(degraded, true, Reason::REBUILD_REFUSED, rebuild_rejection),
            None => {}
        }
    }
}

fn set(condition: &mut Observation, status: impl Into<ConditionStatus>, reason: Reason, message: &str) {
    *condition = Observation::new(condition.type_, status, reason, message);
}
