//! Explains a `kind-mismatch`, with the command that gives the record the needed kind.

use std::collections::BTreeMap;

use kvfleet_api::{
    Code,
    export::parts::Shape,
    record::{Kind, rules::check_value},
};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{
    connect::TenantConnection,
    error::Error,
    output::{escape, quoted, shell_word},
};

/// The fields of an envelope that a conversion checks or keeps.
#[derive(Deserialize)]
struct Envelope {
    kind: String,
    /// Absent if the value is not text.
    value: Option<Box<RawValue>>,
    content_type: Option<String>,
    revision: u64,
    expires_at: Option<String>,
    timestamp: Option<String>,
    #[serde(default)]
    meta: BTreeMap<String, String>,
}

/// Rewrites a `kind-mismatch` of a command that needs the kind `needed`. Other errors are returned unchanged.
pub(super) async fn explain(mut error: Error, tenant: &TenantConnection, key: &str, needed: Kind) -> Error {
    if !error.has_code(Code::KindMismatch) {
        return error;
    }

    // The token may lack the read scope, and the record may have changed. The member's message then has to suffice.
    let query = [("key", Some(key.to_owned())), ("view", Some("item".to_owned()))];
    let record = tenant.read_json::<Envelope>("keys", &query).await.ok();
    let Some(record) = record.filter(|record| record.kind != needed.as_str()) else {
        return error;
    };

    let remedy = if Shape::of(&record.kind, record.content_type.as_deref()).is_some() {
        "it is a collection of another type, so use another key".to_owned()
    } else if !record.can_become(needed) {
        format!("its value is not {}, so use another key", value_form(needed))
    } else if let Some(command) = record.conversion_command(key, needed) {
        format!("to convert it, run this with the same connection flags: {command}")
    } else {
        return error;
    };
    error.message = format!(
        "key {} is of kind {}, and this command needs the kind {} (kind-mismatch); {remedy}",
        quoted(key),
        record.kind,
        needed.as_str()
    );
    error
}

/// Replaces the HTTP advice in a `kind-mismatch` of `patch --type value`.
pub(super) fn explain_new_value(mut error: Error) -> Error {
    if error.has_code(Code::KindMismatch)
        && let Some((found, _)) = error.message.split_once(',')
    {
        error.message = format!(
            "{found}, and the new value is not valid for that kind; to change the kind, use `kubectl kv put --type` (kind-mismatch)"
        );
    }
    error
}

fn value_form(kind: Kind) -> &'static str {
    match kind {
        Kind::Counter => "a whole number that fits in 64 bits",
        Kind::List => "a JSON array of strings",
        _ => "a JSON object or array",
    }
}

impl Envelope {
    /// Whether `put --type` accepts the value for the kind `needed`, and the failed command can then use it.
    fn can_become(&self, needed: Kind) -> bool {
        let Some(raw) = &self.value else { return false };
        let text = if self.kind == Kind::Json.as_str() {
            raw.get().to_owned()
        } else {
            serde_json::from_str(raw.get()).unwrap_or_default()
        };
        let text = text.trim_ascii();

        let is_valid = check_value(needed, text.as_bytes()).is_ok();
        match needed {
            Kind::Counter | Kind::List => is_valid,
            _ => text.starts_with(['{', '[']) && is_valid,
        }
    }

    /// Returns a pipeline that keeps the expiry, the timestamp and the metadata, and fails if the record has changed. It does not contain
    /// the value, which may be large or secret. `None` if a word has characters that cannot be printed.
    fn conversion_command(&self, key: &str, needed: Kind) -> Option<String> {
        let mut flags = vec![("type", needed.as_str().to_owned()), ("if-revision", self.revision.to_string())];
        flags.extend(self.expires_at.clone().map(|time| ("expires-at", time)));
        if self.expires_at.is_none() {
            // Without it, the tenant's default TTL would apply.
            flags.push(("ttl", "0".to_owned()));
        }
        flags.extend(self.timestamp.clone().map(|time| ("timestamp", time)));
        flags.extend(self.meta.iter().map(|(name, text)| ("meta", format!("{name}={text}"))));

        let is_printable = |word: &str| escape(word) == word;
        if !is_printable(key) || !flags.iter().all(|(_, value)| is_printable(value)) {
            return None;
        }

        let flags: Vec<_> = flags
            .iter()
            .map(|(name, value)| format!("--{name}={}", shell_word(value)))
            .collect();
        let separator = if key.starts_with('-') { "-- " } else { "" };
        let key = shell_word(key);
        Some(format!(
            "kubectl kv get {separator}{key} | kubectl kv put {} {separator}{key}",
            flags.join(" ")
        ))
    }
}
