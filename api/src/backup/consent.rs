//! The consent of a restore's Job to replace records, and the notes in which shard 0 remembers its use.

use serde::{Deserialize, Serialize};

/// Maximum length of a note's name and text together.
pub const RESTORE_NOTE_BYTES: usize = 1_024;
/// The variable with a [`JobConsent`] as JSON.
pub const CONSENT_VARIABLE: &str = "KVBACKUP_CONSENT";
/// The variable with the uid of the pod. If it is set, the [`JobConsent`] is valid only once the [`approval_note`] is true.
pub const POD_UID_VARIABLE: &str = "KVBACKUP_POD_UID";
/// The name of the note with the first [`JobConsent::id`] of a transfer, as a JSON string.
pub const CONSENT_NOTE: &str = "consent";

/// Returns the name of the note in which the operator stores whether a pod may replace records, as a JSON boolean.
pub fn approval_note(pod_uid: &str) -> String {
    format!("pod/{pod_uid}")
}

/// The limits of `--overwrite` in a Job, which Kubernetes may run late or create again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JobConsent {
    /// The uid of the KvRestore, or the token of a confirmation.
    pub id: String,
    /// Distinguishes the Jobs of one consent. Only the first process with this value may replace records.
    pub job: String,
    /// The time before which the process must start, in Unix milliseconds.
    pub expires_ms: u64,
    /// Whether the consent is valid even if the transfer has already run with another one.
    pub confirmed: bool,
}

/// Body of `POST /admin/transfers/note`, which returns the stored text as a JSON string, or null. A note never changes once it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct NoteRequest {
    /// The transfer id.
    pub id: String,
    /// The name of the note within the transfer.
    pub name: String,
    /// The text to store if the note does not exist. Without it, the request only reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

impl NoteRequest {
    /// Builds a request for the note `name` of the transfer `id`.
    pub fn new(id: String, name: String, text: Option<String>) -> Self {
        NoteRequest { id, name, text }
    }
}
