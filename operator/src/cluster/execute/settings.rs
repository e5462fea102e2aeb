//! What travels through the log: the settings that are in force without a restart.
//!
//! In: the wanted [`Settings`] and the members' reports. Out: whether every member has them. Absent: what they do.

use kvfleet_api::admin::{MemberReport, Role, Settings};

use crate::{
    cluster::{
        observe::{Observed, members::primary},
        validate::Validated,
    },
    error::Error,
};

/// The settings put last, and the revision they took.
pub type AppliedSettings = Option<(Settings, u64)>;

/// Whether the group is not known to have them.
pub fn differ(validated: &Validated, applied: &AppliedSettings) -> bool {
    !applied.as_ref().is_some_and(|(last, _)| is_same(last, &validated.settings))
}

/// Whether those that were put last have reached every member.
///
/// # Errors
/// [`Error::Pending`] while they have not.
pub fn check_applied(observed: &Observed, applied: &AppliedSettings) -> Result<(), Error> {
    let revision = applied.as_ref().map_or(0, |(_, revision)| *revision);
    let lagging = observed.members.iter().filter(|member| {
        let report = member.report.as_ref();
        // A learner answers no client, and a blank member has nothing.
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

/// Whether the members have them, without putting any: a pause lets nothing through.
///
/// # Errors
/// [`Error::Pending`] when they have others, or cannot be asked; [`Error::Member`].
pub async fn compare(validated: &Validated, observed: &Observed, applied: &AppliedSettings) -> Result<(), Error> {
    let desired = &validated.settings;
    if applied.as_ref().is_some_and(|(last, _)| is_same(last, desired)) {
        return Ok(());
    }
    let address = primary(observed).and_then(|(member, _)| member.pod_info.as_ref()?.address);
    let (Some(admin), Some(address)) = (&observed.admin, address) else {
        return Err(Error::Pending("the settings cannot be compared without a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    match is_same(&stored.settings, desired) {
        true => Ok(()),
        false => Err(Error::Pending("the members have the settings of an earlier spec".to_owned())),
    }
}

/// Puts them, unless the group has them.
///
/// # Errors
/// [`Error::Pending`]; [`Error::Member`].
pub async fn put(validated: &Validated, observed: &Observed, applied: &mut AppliedSettings) -> Result<(), Error> {
    let address = primary(observed).and_then(|(member, _)| member.pod_info.as_ref()?.address);
    let (Some(admin), Some(address)) = (&observed.admin, address) else {
        return Err(Error::Pending("the settings wait for a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    let mut desired = validated.settings.clone();
    let status = if is_same(&stored.settings, &desired) {
        stored
    } else {
        // A KvCluster that was deleted and made again begins at generation 1, below what its data remembers.
        desired.generation = desired.generation.max(stored.settings.generation);
        admin
            .put_settings(address, &desired)
            .await
            .map_err(Error::member("put the settings"))?
    };
    // What is in force: a group of an earlier feature level takes some settings only once it has been raised, and then they are put again.
    *applied = Some((status.settings, status.revision));
    Ok(())
}

/// Whether both say the same, whichever generation they are of.
fn is_same(one: &Settings, other: &Settings) -> bool {
    let mut one = one.clone();
    one.generation = other.generation;
    one == *other
}
