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
pub type Known = Option<(Settings, u64)>;

/// Whether the group is not known to have them.
pub fn differ(validated: &Validated, known: &Known) -> bool {
    !known.as_ref().is_some_and(|(put, _)| same(put, &validated.settings))
}

/// Whether those that were put last have reached every member.
///
/// # Errors
/// [`Error::Waits`] while they have not.
pub fn in_force(observed: &Observed, known: &Known) -> Result<(), Error> {
    let revision = known.as_ref().map_or(0, |(_, revision)| *revision);
    let behind = observed.members.iter().filter(|member| {
        let report = member.report.as_ref();
        // A learner answers no client, and a blank member has nothing.
        let serves = |report: &&MemberReport| matches!(report.role, Some(Role::Primary | Role::Follower));
        report.filter(serves).is_some_and(|report| report.applied_revision < revision)
    });
    let behind: Vec<&str> = behind.map(|member| member.pod.as_str()).collect();
    if behind.is_empty() {
        return Ok(());
    }
    Err(Error::Waits(format!(
        "the settings of this generation are not in force on {} yet",
        behind.join(", ")
    )))
}

/// Whether the members have them, without putting any: a pause lets nothing through.
///
/// # Errors
/// [`Error::Waits`] when they have others, or cannot be asked; [`Error::Member`].
pub async fn compare(validated: &Validated, observed: &Observed, known: &Known) -> Result<(), Error> {
    let wanted = &validated.settings;
    if known.as_ref().is_some_and(|(put, _)| same(put, wanted)) {
        return Ok(());
    }
    let address = primary(observed).and_then(|(member, _)| member.seen.as_ref()?.address);
    let (Some(admin), Some(address)) = (&observed.admin, address) else {
        return Err(Error::Waits("the settings cannot be compared without a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    match same(&stored.settings, wanted) {
        true => Ok(()),
        false => Err(Error::Waits("the members have the settings of an earlier spec".to_owned())),
    }
}

/// Puts them, unless the group has them.
///
/// # Errors
/// [`Error::Waits`]; [`Error::Member`].
pub async fn put(validated: &Validated, observed: &Observed, known: &mut Known) -> Result<(), Error> {
    let address = primary(observed).and_then(|(member, _)| member.seen.as_ref()?.address);
    let (Some(admin), Some(address)) = (&observed.admin, address) else {
        return Err(Error::Waits("the settings wait for a primary".to_owned()));
    };
    let stored = admin.settings(address).await.map_err(Error::member("read the settings"))?;
    let mut wanted = validated.settings.clone();
    let status = if same(&stored.settings, &wanted) {
        stored
    } else {
        // A KvCluster that was deleted and made again begins at generation 1, below what its data remembers.
        wanted.generation = wanted.generation.max(stored.settings.generation);
        admin
            .put_settings(address, &wanted)
            .await
            .map_err(Error::member("put the settings"))?
    };
    // What is in force: a group of an earlier feature level takes some settings only once it has been raised, and then they are put again.
    *known = Some((status.settings, status.revision));
    Ok(())
}

/// Whether both say the same, whichever generation they are of.
fn same(one: &Settings, other: &Settings) -> bool {
    let mut one = one.clone();
    one.generation = other.generation;
    one == *other
}
