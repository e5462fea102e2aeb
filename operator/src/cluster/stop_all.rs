//! Holds back the parts of a spec that 0.1.0 members cannot run, until all of them are stopped (docs/internals/adr/0046).
//!
//! They cannot communicate with newer members, and a newer `kvnode` migrates its data directory irreversibly at startup. So the rest of the
//! reconcile uses a spec that keeps their image and omits the fields that they reject, and [`check`] reports the difference.

use kvfleet_api::admin::Settings;
use kvfleet_crds::{KvClusterSpec, conditions::Reason};

use super::observe::{
    Observed, hibernation,
    release_0_1::{self, ANNOTATION_COPY},
};
use crate::error::Error;

const STOP_INSTRUCTIONS: &str =
    "set spec.maintenance.hibernated to true, wait until Progressing has the reason Hibernated, then set it to false";

/// The parts of a spec that are not applied.
#[derive(Clone, Debug, Default)]
pub struct HeldBack {
    /// The image that the spec requests.
    pub image: Option<String>,
    pub fields: Vec<&'static str>,
}

/// Returns the image to run instead of `desired`, if any. A single-member shard needs no hibernation, because its restart stops all
/// members.
pub fn kept_image(observed: &Observed, desired: &str) -> Option<String> {
    let in_use = release_0_1::image_in_use(observed)?;
    (observed.members.len() > 1 && !release_0_1::is_image(observed, desired)).then(|| in_use.to_owned())
}

/// Returns the message of the `UpgradeAvailable` event.
pub fn upgrade_note(observed: &Observed, running: &str, default: &str) -> String {
    let note = format!("the operator's default image is {default}, but the members run {running}: set spec.image.tag to upgrade");
    match kept_image(observed, default) {
        Some(_) => format!("{note}. Members of kvnode 0.1.0 must also all stop once: {STOP_INSTRUCTIONS}"),
        None => note,
    }
}

/// Resets the fields that 0.1.0 rejects or ignores, and returns their names.
pub fn restrict(observed: &Observed, image: &str, spec: &mut KvClusterSpec, settings: &mut Settings) -> Vec<&'static str> {
    // An unknown key in the configuration file keeps 0.1.0 from starting.
    let otlp = spec.otlp.take_if(|_| release_0_1::is_image(observed, image));
    if release_0_1::image_in_use(observed).is_none() {
        return Vec::new();
    }
    let defaults = Settings::default();
    let durations = [
        (
            "expiry.idempotencyRetention",
            &mut settings.idempotency_retention_ms,
            defaults.idempotency_retention_ms,
        ),
        (
            "expiry.tombstoneRetention",
            &mut settings.tombstone_retention_ms,
            defaults.tombstone_retention_ms,
        ),
        (
            "expiry.historyRetention",
            &mut settings.history_retention_ms,
            defaults.history_retention_ms,
        ),
        ("limits.longPoll", &mut settings.long_poll_ms, defaults.long_poll_ms),
    ]
    .map(|(field, value, default)| (field, std::mem::replace(value, default) != default));
    let others = [
        ("maintenance.holdLevel", std::mem::take(&mut settings.hold_level)),
        ("otlp", otlp.is_some()),
        // Members of 0.1.0 do not report how full their volume is.
        ("storage.autoGrow", spec.storage.auto_grow.is_some()),
    ];
    let set = durations.into_iter().chain(others).filter(|(_, is_set)| *is_set);
    set.map(|(field, _)| field).collect()
}

/// Checks a shard whose pods are built with the image `running`.
///
/// # Errors
/// [`Error::Halted`] with `StopRequired` while a part of the spec waits for the user to stop all members.
pub fn check(observed: &Observed, HeldBack { image, fields }: &HeldBack, running: &str) -> Result<(), Error> {
    if hibernation::is_stopped(observed) {
        return Ok(());
    }
    let migrated = release_0_1::migrated_too_early(observed).join(", ");
    let message = if !migrated.is_empty() {
        format!(
            "the data of {migrated} is migrated to a newer version, which cannot talk to the members that run kvnode 0.1.0. No member is \
             restarted. To upgrade them all, name the newer image in spec.image, {STOP_INSTRUCTIONS}"
        )
    } else if let Some(image) = image {
        format!(
            "the image {image} is not rolled out: the members run kvnode 0.1.0 ({running}), which cannot talk to newer versions, so all \
             must stop first. To upgrade, {STOP_INSTRUCTIONS}. The members then migrate their data, and cannot go back. To stay on 0.1.0, set \
             spec.image back. If the image is only a copy of 0.1.0, annotate the KvCluster with {ANNOTATION_COPY}={image}"
        )
    } else if !fields.is_empty() && release_0_1::is_image(observed, running) {
        format!(
            "the members run kvnode 0.1.0, which does not support {}: remove that from the spec, or upgrade them. To upgrade, name a \
             newer image in spec.image, {STOP_INSTRUCTIONS}",
            fields.join(", ")
        )
    } else {
        return Ok(());
    };
    Err(Error::Halted {
        reason: Reason::STOP_REQUIRED,
        message,
    })
}
