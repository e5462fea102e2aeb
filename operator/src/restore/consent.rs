//! Limits `acknowledgeDataLoss` to one KvRestore object, one hour and the time before a stall. A confirmation renews it
//! (docs/internals/adr/0052).

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;
use kvfleet_api::backup::JobConsent;
use kvfleet_crds::{KvRestore, names::ANNOTATION_CONFIRM, restore::RestoreConsent};

use super::observe::{Claim, Observed, failed_attempts};

/// The time within which an attempt must start.
const VALIDITY: SignedDuration = SignedDuration::from_hours(1);
/// Velero sets this label on every object that it restores.
const LABEL_VELERO_RESTORE: &str = "velero.io/restore-name";

/// Returns the value for `status.consent`.
pub fn current(observed: &Observed) -> Option<RestoreConsent> {
    observed.restore.spec.acknowledge_data_loss.as_ref()?;
    Some(RestoreConsent {
        recorded: matches!(observed.claim, Claim::Recorded | Claim::Taken),
        ..validity(observed)
    })
}

/// Returns the id and the end of the consent.
fn validity(observed: &Observed) -> RestoreConsent {
    let restore = &*observed.restore;
    let uid = restore.uid().unwrap_or_default();
    let token = token(restore, failed_attempts(restore));
    let stored = observed.status().consent;
    if is_confirmed(restore) && stored.as_ref().is_none_or(|stored| stored.id != token) {
        return given_at(token, observed.now);
    }

    let created = restore.creation_timestamp().map_or(observed.now, |time| time.0);
    let consent = stored.unwrap_or_else(|| given_at(uid.clone(), created));
    let has_returned = match consent.id.strip_prefix(&uid) {
        Some("") => observed.claim == Claim::Taken || observed.has_orphans || restore.labels().contains_key(LABEL_VELERO_RESTORE),
        Some(_confirmation) => false,
        // The status was restored with the object.
        None => true,
    };
    if has_returned {
        return ended(uid);
    }
    // A stalled restore continues only through a write of its status, which stores this result.
    if !restore.is_pending() {
        return ended(consent.id);
    }
    consent
}

/// Returns the consent for a Job that is created now.
pub fn of_job(observed: &Observed) -> Option<JobConsent> {
    let RestoreConsent { id, expires_at, .. } = current(observed)?;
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
    let name = restore.name_any();
    let token = token(restore, failed_attempts);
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
    RestoreConsent { expires_at, ..ended(id) }
}

fn ended(id: String) -> RestoreConsent {
    RestoreConsent {
        id,
        expires_at: None,
        recorded: false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvfleet_crds::conditions::Reason;

    use super::*;
    use crate::restore::{
        fixtures::{FROM_BACKUP, ID, next, observed},
        status::{Outcome, compose},
        validate::Blocker,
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
    fn stall_ends_the_consent_and_a_wait_does_not() {
        for (reason, expected) in [(Reason::NO_BACKUP, false), (Reason::POD_BLOCKED, true)] {
            let mut observed = acknowledged();
            for reason in [reason, Reason::WAITING] {
                let message = String::new();
                let status = compose(&observed, Outcome::Blocked(Blocker { reason, message }));
                Arc::make_mut(&mut observed.restore).status = Some(status);
            }
            assert_eq!(is_valid(&mut observed), expected, "{reason:?}");
        }
    }

    #[test]
    fn claim_of_an_earlier_object_ends_the_consent_until_a_confirmation() {
        let mut observed = acknowledged();
        for claim in [Claim::Taken, Claim::Recorded] {
            observed.claim = claim;
            assert!(!is_valid(&mut observed));
            assert!(observed.status().consent.unwrap().recorded);
        }
        let annotations = Arc::make_mut(&mut observed.restore).annotations_mut();
        annotations.insert(ANNOTATION_CONFIRM.to_owned(), "u1-0".to_owned());
        assert!(is_valid(&mut observed));
    }

    #[test]
    fn no_job_starts_after_a_failed_claim() {
        let mut observed = acknowledged();
        assert_eq!(next(&observed), "start");
        observed.claim = Claim::Failed("no leader".to_owned());
        assert!(next(&observed).ends_with("no leader"));
        assert!(!current(&observed).unwrap().recorded);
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
