//! Limits `acknowledgeDataLoss` to one KvRestore object and one hour, and renews it on a confirmation (docs/internals/adr/0052).
//!
//! The operator cannot always tell a KvRestore that was created again from a new one. So the Job also compares the consent with those
//! that the cluster remembers.

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;
use kvfleet_api::backup::JobConsent;
use kvfleet_crds::{KvRestore, names::ANNOTATION_CONFIRM, restore::RestoreConsent};

use super::observe::{Observed, failed_attempts};

/// The time within which an attempt must start.
const VALIDITY: SignedDuration = SignedDuration::from_hours(1);
/// Velero sets this label on every object that it restores.
const LABEL_VELERO_RESTORE: &str = "velero.io/restore-name";

/// Returns the value for `status.consent`.
pub fn current(observed: &Observed) -> Option<RestoreConsent> {
    let restore = &*observed.restore;
    restore.spec.acknowledge_data_loss.as_ref()?;
    let uid = restore.uid().unwrap_or_default();
    let token = token(restore, failed_attempts(restore));
    let stored = observed.status().consent;
    if is_confirmed(restore) && stored.as_ref().is_none_or(|stored| stored.id != token) {
        return Some(given_at(token, observed.now));
    }
    let created = restore.creation_timestamp().map_or(observed.now, |time| time.0);
    let consent = stored.unwrap_or_else(|| given_at(uid.clone(), created));
    let has_returned = match consent.id.strip_prefix(&uid) {
        Some("") => observed.has_orphans || restore.labels().contains_key(LABEL_VELERO_RESTORE),
        Some(_confirmation) => false,
        // The status was restored with the object.
        None => true,
    };
    Some(if has_returned {
        RestoreConsent { id: uid, expires_at: None }
    } else {
        consent
    })
}

/// Returns the consent for a Job that is created now.
pub fn of_job(observed: &Observed) -> Option<JobConsent> {
    let RestoreConsent { id, expires_at } = current(observed)?;
    let mut consent = JobConsent::default();
    consent.confirmed = Some(&id) != observed.restore.metadata.uid.as_ref();
    consent.id = id;
    consent.job = observed.now.as_millisecond().to_string();
    let valid_until = expires_at.filter(|time| observed.now < time.0);
    consent.expires_ms = valid_until.map_or(0, |time| time.0.as_millisecond().unsigned_abs());
    Some(consent)
}

/// Whether the user has confirmed the restore since its last failure.
pub fn is_confirmed(restore: &KvRestore) -> bool {
    let expected = token(restore, failed_attempts(restore));
    restore.spec.acknowledge_data_loss.is_some() && restore.annotations().get(ANNOTATION_CONFIRM) == Some(&expected)
}

/// Explains how to confirm a restore after this number of failures.
pub fn remedy(restore: &KvRestore, failed_attempts: u32) -> String {
    let namespace = restore.namespace().unwrap_or_default();
    let (name, token) = (restore.name_any(), token(restore, failed_attempts));
    format!(
        "To keep the current records, delete this KvRestore. To replace them, run `kubectl annotate --overwrite -n {namespace} kvrestore \
         {name} {ANNOTATION_CONFIRM}={token}`"
    )
}

/// The token fits neither another object nor a later failure, so an annotation that stays in a backup or in Git confirms nothing.
fn token(restore: &KvRestore, failed_attempts: u32) -> String {
    format!("{}-{failed_attempts}", restore.uid().unwrap_or_default())
}

fn given_at(id: String, time: Timestamp) -> RestoreConsent {
    // The stored time has whole seconds.
    let expires_at = Timestamp::from_second(time.as_second() + VALIDITY.as_secs()).ok().map(Time);
    RestoreConsent { id, expires_at }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::restore::{
        fixtures::{FROM_BACKUP, ID, observed},
        status::{Outcome, compose},
    };

    fn acknowledged() -> Observed {
        let mut observed = observed(&format!("{FROM_BACKUP}, acknowledgeDataLoss: {ID}"));
        Arc::make_mut(&mut observed.restore).metadata.creation_timestamp = Some(Time(observed.now));
        observed
    }

    /// Also stores the status, as a reconcile does.
    fn is_valid(observed: &mut Observed) -> bool {
        Arc::make_mut(&mut observed.restore).status = Some(compose(observed, Outcome::Unchanged));
        of_job(observed).unwrap().expires_ms > 0
    }

    #[test]
    fn acknowledgement_and_confirmation_each_last_an_hour() {
        let mut observed = acknowledged();
        for _ in 0..2 {
            assert!(is_valid(&mut observed));
            observed.now += SignedDuration::from_secs(3_599);
            assert!(is_valid(&mut observed));
            observed.now += SignedDuration::from_secs(1);
            assert!(!is_valid(&mut observed));
            let annotations = Arc::make_mut(&mut observed.restore).annotations_mut();
            annotations.insert(ANNOTATION_CONFIRM.to_owned(), "u1-0".to_owned());
        }
    }

    #[test]
    fn restored_label_or_status_ends_the_consent() {
        for change in [
            (|restore| restore.metadata.uid = Some("u2".to_owned())) as fn(&mut KvRestore),
            |restore| drop(restore.labels_mut().insert(LABEL_VELERO_RESTORE.to_owned(), "nightly".to_owned())),
        ] {
            let mut observed = acknowledged();
            assert!(is_valid(&mut observed));
            change(Arc::make_mut(&mut observed.restore));
            assert!(!is_valid(&mut observed));
        }
    }
}
