//! The warnings of a promotion. Those of a tenant are stored with its commit, so they survive a restart.

use kvfleet_api::backup::MAX_STANDBY_LAG_MS;

use super::{
    stage::Stage,
    state::{Mode, State},
};
use crate::{
    clock,
    error::{Error, Reason, Result},
    progress::Progress,
};

/// The word that the shard stores, and its meaning.
const KINDS: [(&str, &str); 5] = [
    (
        "incomplete",
        "are incomplete: they have only some of the writes after their recovery points, which may split a transaction or \
         damage a paged collection",
    ),
    ("differs", "differ from their backup, and could not be loaded again"),
    ("stale", "may be stale: their newest records could not be read from the backup"),
    ("old", "are stale: their recovery points were more than 2 minutes old"),
    ("users", "already existed, so their users were not restored"),
];
/// All warnings must fit a termination message.
const MAX_NAME_BYTES: usize = 300;

/// Returns the words for a stage that is about to be committed.
pub(super) fn of_stage(state: &State, stage: &Stage) -> String {
    let is_forced = state.mode == Mode::Force;
    let point_ms = stage.point().time_ms;
    let applies = [
        !stage.is_complete() && !stage.is_atomic,
        stage.note.differs,
        is_forced && (!stage.is_complete() || state.followed_point(stage).is_none_or(|newest| newest.time_ms > point_ms)),
        is_forced && point_ms + MAX_STANDBY_LAG_MS < clock::now_ms(),
        stage.note.settings.has_users && state.served(&stage.stored.tenant).is_some(),
    ];
    let words = KINDS
        .into_iter()
        .zip(applies)
        .filter_map(|((word, _), applies)| applies.then_some(word));
    words.collect::<Vec<_>>().join(" ")
}

/// Reports the result of a promotion. Each tenant that is known to be missing is a failure.
pub(super) fn finish(state: &State, progress: &Progress) -> Result<()> {
    for (word, meaning) in KINDS {
        let promoted = state.tenants.values().filter_map(|tenant| tenant.promoted.as_ref());
        let affected = promoted.filter(|promotion| promotion.warning.split(' ').any(|stored| stored == word));
        warn(progress, meaning, &affected.map(|promotion| &promotion.tenant).collect::<Vec<_>>());
    }
    if state.is_promoting {
        return Ok(());
    }

    let mut missing = Vec::new();
    let mut first_cause = state.problems().next();
    for (name, tenant) in state.pending() {
        if state.mode == Mode::Force
            && let Some(conflict) = state.conflict(name)
        {
            progress.fail(Some(name), conflict);
            continue;
        }
        let cause = tenant
            .failed
            .as_ref()
            .map(|failed| &failed.error)
            .or_else(|| state.newest(name)?.as_ref().err());
        first_cause = first_cause.or(cause);
        missing.push((name, cause));
    }

    if missing.len() == state.tenants.len() {
        let empty = || {
            Error::new(
                Reason::NoBackup,
                "the backup has no tenant to promote; check --cluster-id (from.clusterId)",
            )
        };
        return Err(first_cause.cloned().unwrap_or_else(empty));
    }

    for (name, cause) in missing {
        let error = match cause.or(state.problems().next()) {
            Some(cause) => Error {
                message: format!("the tenant {name:?} is not promoted: {cause}"),
                ..cause.clone()
            },
            None => Error::new(
                Reason::NoBackup,
                format!("the tenant {name:?} is not promoted, because it was not loaded; promote the standby again"),
            ),
        };
        progress.fail(Some(name), error);
    }
    if let Some(unnamed @ 1..) = state.inventory.as_ref().map(|inventory| inventory.unnamed) {
        let message = format!("{unnamed} new tenants are not promoted, because their first full copies had not started");
        progress.fail(None, Error::new(Reason::NoBackup, message));
    }
    if let Some(problem) = state.problems().next() {
        progress
            .findings
            .warn(format!("any tenant that the standby had not loaded may be missing: {problem}"));
    }
    Ok(())
}

fn warn(progress: &Progress, meaning: &str, names: &[&String]) {
    let mut listed = Vec::new();
    let mut names = names.iter();
    while listed.iter().map(String::len).sum::<usize>() < MAX_NAME_BYTES
        && let Some(name) = names.next()
    {
        listed.push(format!("{name:?}"));
    }
    if names.len() > 0 {
        listed.push(format!("and {} more, which the log names", names.len()));
    }
    if !listed.is_empty() {
        progress.findings.warn(format!("these tenants {meaning} ({})", listed.join(", ")));
    }
}
