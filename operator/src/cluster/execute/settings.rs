//! Manages the [`Settings`] that are replicated through the Raft log, and take effect without a restart.

use kvfleet_api::admin::{MemberReport, Role, Settings};

use crate::{
    cluster::{
        observe::{Observed, members::primary},
        validate::Validated,
    },
    error::Error,
};

/// The last applied settings and their revision.
pub type AppliedSettings = Option<(Settings, u64)>;

/// Whether the desired settings differ from the last applied ones, or those are unknown.
pub fn differ(validated: &Validated, applied: &AppliedSettings) -> bool {
    !applied.as_ref().is_some_and(|(last, _)| is_same(last, &validated.settings))
}

/// Checks that the last applied settings have reached every member.
///
/// # Errors
/// [`Error::Pending`] if a member lags.
pub fn check_applied(observed: &Observed, applied: &AppliedSettings) -> Result<(), Error> {
    let revision = applied.as_ref().map_or(0, |(_, revision)| *revision);
    let lagging = observed.members.iter().filter(|member| {
        let report = member.report.as_ref();
        // A learner serves no clients, and a blank member has no state.
        let serves = |report: &&MemberReport| matches!(report.role, Some(Role::Primary | Role::Follower));
        report.filter(serves).is_some_and(|report| report.applied_revision < revision)
    });
    let lagging: Vec<&str> = lagging.map(|member| member.pod.as_str()).collect();
    if lagging.is_empty() {
        return Ok(());
    }
    Err(Error::Pending(format!(
        "the settings of this generation are not in force on {} yet",
        lagging.join(", ")
    )))
}

/// Checks that the group has the desired settings, without writing them. Used while the cluster is paused.
///
/// # Errors
/// [`Error::Pending`] if they differ, or if there is no primary.
pub async fn compare(validated: &Validated, observed: &Observed, applied: &AppliedSettings) -> Result<(), Error> {
    let desired = &validated.settings;
    if applied.as_ref().is_some_and(|(last, _)| is_same(last, desired)) {
        return Ok(());
    }
    let Some((admin, address)) = primary(observed).and_then(|(member, _)| observed.admin_for(member)) else {
        return Err(Error::Pending("the settings cannot be compared without a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    if is_same(&stored.settings, desired) {
        Ok(())
    } else {
        Err(Error::Pending("the members have the settings of an earlier spec".to_owned()))
    }
}

/// Writes the desired settings, unless the group already has them.
pub async fn put(validated: &Validated, observed: &Observed, applied: &mut AppliedSettings) -> Result<(), Error> {
    let Some((admin, address)) = primary(observed).and_then(|(member, _)| observed.admin_for(member)) else {
        return Err(Error::Pending("the settings wait for a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    let mut desired = validated.settings.clone();
    let status = if is_same(&stored.settings, &desired) {
        stored
    } else {
        // A recreated KvCluster starts at generation 1, which may be below the generation stored in its data.
        desired.generation = desired.generation.max(stored.settings.generation);
        admin
            .put_settings(address, &desired)
            .await
            .map_err(Error::member("put the settings"))?
    };
    // Remember the effective settings, so that they are written again if the group has ignored some.
    *applied = Some((status.settings, status.revision));
    Ok(())
}

/// Compares settings, ignoring their generation.
fn is_same(one: &Settings, other: &Settings) -> bool {
    let mut one = one.clone();
    one.generation = other.generation;
    one == *other
}
