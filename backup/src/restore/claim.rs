//! Uses up the consent of a Job on shard 0, and finds out whether it is valid for this process (docs/internals/adr/0052).

use std::time::Duration;

use kvfleet_api::backup::{CONSENT_NOTE, JobConsent, approval_note};

use super::notes::Notes;
use crate::{clock, error::Result, members::Members, transfer};

const APPROVAL_POLL_INTERVAL: Duration = Duration::from_millis(250);
const ENDED: &str = "acknowledgeDataLoss has expired, or the KvRestore has stalled before or has come back from a backup";

/// Proof that no other process can use this consent. It needs only the members and the transfer id, so it precedes all other checks.
pub struct Claim<'a> {
    pub(super) notes: Notes<'a>,
    /// `None` if a user runs the command, which is a consent each time.
    pub(super) job: Option<&'a JobConsent>,
    /// The pod that the operator must approve.
    pod_uid: Option<&'a str>,
    /// The reason why the consent was invalid at the claim.
    invalid: Option<&'static str>,
}

impl<'a> Claim<'a> {
    /// Sends no request without `job`.
    pub async fn new(members: &'a Members, transfer: &'a str, job: Option<&'a JobConsent>, pod_uid: Option<&'a str>) -> Result<Self> {
        let notes = Notes::new(members, transfer);
        let invalid = match job {
            Some(job) => claim_job(&notes, job).await?,
            None => None,
        };
        Ok(Claim {
            notes,
            job,
            pod_uid,
            invalid,
        })
    }

    pub fn transfer(&self) -> &'a str {
        self.notes.transfer
    }

    /// Returns the reason why this process may replace no records. Waits for the operator's approval, at most until the consent expires.
    pub(super) async fn objection(&self) -> Result<Option<&'static str>> {
        if self.invalid.is_some() {
            return Ok(self.invalid);
        }
        let Some(job) = self.job else { return Ok(None) };
        let Some(pod_uid) = self.pod_uid else { return Ok(None) };

        tracing::info!("waiting until the operator has approved this pod");
        loop {
            match self.notes.get(&approval_note(pod_uid)).await? {
                Some(true) => return Ok(None),
                Some(false) => return Ok(Some(ENDED)),
                None if has_expired(job) => return Ok(Some("acknowledgeDataLoss has expired before the operator approved this pod")),
                None => tokio::time::sleep(APPROVAL_POLL_INTERVAL).await,
            }
        }
    }
}

/// Returns the reason why the consent is invalid.
async fn claim_job(notes: &Notes<'_>, job: &JobConsent) -> Result<Option<&'static str>> {
    // An ended consent is recorded too, or creating its KvRestore again would renew it.
    let first = notes.get_or_insert(CONSENT_NOTE, job.id.clone()).await?;
    if first != job.id && !job.confirmed {
        return Ok(Some("an earlier KvRestore with this name and spec has used acknowledgeDataLoss"));
    }
    // Such a Job can be retried without limit, so a note for each would displace those of other restores.
    if job.expires_ms == 0 {
        return Ok(Some(ENDED));
    }

    // The note precedes the check of the time, because the next pod may have another clock.
    let process = transfer::random_id()?;
    let first = notes.get_or_insert(&format!("job/{}/{}", job.id, job.job), process.clone()).await?;
    if first != process {
        return Ok(Some("an earlier pod of this Job has used acknowledgeDataLoss"));
    }
    Ok(has_expired(job).then_some(ENDED))
}

fn has_expired(job: &JobConsent) -> bool {
    clock::now_ms() >= job.expires_ms
}
