//! Publishes the state of a standby, and logs its changes.

use std::{collections::BTreeSet, time::Duration};

use kvfleet_api::backup::{MAX_LISTED, MAX_STANDBY_LAG_MS, StandbyReport, StandbyTenant};

use super::{
    context::Context,
    state::{Mode, State, Tenant},
};
use crate::{
    clock,
    error::{Error, Reason},
};

/// A recovery point that is further ahead would hide lag.
const CLOCK_TOLERANCE_MS: u64 = 10_000;
/// A verification is overdue this long after it was due.
const VERIFICATION_TIMEOUT: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct Reporter {
    /// The messages of the last report.
    logged: BTreeSet<String>,
}

impl Reporter {
    pub(super) fn publish(&mut self, context: &Context<'_>, waiting: Option<String>) {
        let state = context.state();
        let mut report = StandbyReport::default();
        let interrupted = (state.mode == Mode::Follow && state.has_promoted && state.stages().next().is_some())
            .then(|| Error::internal("a promotion was interrupted, and some tenants no longer follow; promote the standby again"));
        let general = state.problems().cloned().chain(interrupted).map(|error| error.into_failure(None));
        let specific = state.pending().filter_map(|(name, tenant)| {
            state
                .conflict(name)
                .or_else(|| problem(&state, name, tenant, context.options.verify_interval))
                .map(|error| error.into_failure(Some(name)))
        });
        report.problems = general.chain(specific).take(MAX_LISTED).collect();
        report.listed = state.is_listed();
        report.waiting = waiting;
        report.tenants = state.tenants.iter().map(describe).collect();
        report.tenants.sort_by_key(|tenant| tenant.point_ms);
        self.log(&report, &state);
        context.progress.set_total(report.tenants.len());
        context
            .progress
            .set_standby(report, state.stages().map(|stage| stage.stored.keys).sum());
    }

    fn log(&mut self, report: &StandbyReport, state: &State) {
        let earlier = std::mem::take(&mut self.logged);
        let mut is_new = |message: &str| self.logged.insert(message.to_owned()) && !earlier.contains(message);
        for problem in report.problems.iter().filter(|problem| is_new(&problem.message)) {
            tracing::warn!(tenant = problem.tenant, reason = ?problem.reason, "{}", problem.message);
        }
        if let Some(waiting) = report
            .waiting
            .as_ref()
            .filter(|waiting| state.inventory.is_some() && is_new(waiting))
        {
            tracing::info!("the promotion waits: {waiting}");
        }
        let message = match report.tenants.first().map(|oldest| oldest.point_ms) {
            _ if state.mode != Mode::Follow || !report.listed || !report.problems.is_empty() => return,
            Some(None) => return,
            Some(Some(point_ms)) if point_ms + MAX_STANDBY_LAG_MS < clock::now_ms() => "the standby is more than 2 minutes behind",
            _ => "the standby is current",
        };
        if is_new(message) {
            tracing::info!(tenants = report.tenants.len(), "{message}");
        }
    }
}

fn describe((name, tenant): (&String, &Tenant)) -> StandbyTenant {
    let mut described = StandbyTenant::default();
    described.name.clone_from(name);
    if let Some(promotion) = &tenant.promoted {
        described.promoted = true;
        described.point_ms = Some(promotion.summary.point_ms);
    } else if let Some(stage) = &tenant.stage {
        described.point_ms = Some(stage.point().time_ms);
        described.verified_ms = Some(stage.note.verified_ms);
        described.read_only = stage.note.settings.read_only;
    }
    described
}

fn problem(state: &State, name: &str, tenant: &Tenant, verify_interval: Duration) -> Option<Error> {
    let failures = tenant
        .unreadable
        .iter()
        .map(|(_, failed)| failed)
        .chain(&tenant.failed)
        .chain(&tenant.failed_verification);
    let errors = state.newest(name).and_then(|newest| newest.as_ref().err()).into_iter();
    // A tenant that waits for a full copy only lags.
    if let Some(error) = errors
        .chain(failures.map(|failed| &failed.error))
        .find(|error| error.reason != Reason::NoBackup)
    {
        return Some(error.clone());
    }
    let stage = tenant.stage.as_ref()?;
    let now_ms = clock::now_ms();
    let point_ms = stage.point().time_ms;
    let (reason, problem) = if stage.note.differs {
        (
            Reason::Damaged,
            "differs from its backup, and is loaded again; check the logs of the standby's members",
        )
    } else if point_ms > now_ms + CLOCK_TOLERANCE_MS {
        (
            Reason::Internal,
            "has a recovery point in the future, so its lag is unknown; check the clocks of both clusters",
        )
    } else if state.inventory.is_some() && state.newest(name).is_none() && point_ms + MAX_STANDBY_LAG_MS < now_ms {
        (
            Reason::NoBackup,
            "is no longer in the backup, which does not show its deletion; restore it, or create and delete it on the primary",
        )
    } else if Duration::from_millis(now_ms.saturating_sub(stage.note.verified_ms)) > verify_interval + VERIFICATION_TIMEOUT {
        (
            Reason::Internal,
            "is more than a day overdue for its verification; check the resources of kvbackup",
        )
    } else {
        return None;
    };
    Some(Error::new(reason, format!("the tenant {name:?} {problem}")))
}
