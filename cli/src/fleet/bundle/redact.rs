//! Removes what may be a credential.
//!
//! Fields that hold free text from users or webhooks lose their values, unless they are known to be harmless. All other text is searched
//! for the forms that credentials have.

use serde_json::{Map, Value};

const REDACTED: &str = "REDACTED";

/// The containers of the members, the backup pods and the operator. Their arguments and logs hold no credentials or records.
pub const OWN_CONTAINERS: [&str; 5] = ["kvnode", "kvbackup", "certs", "operator", "check-definitions"];

/// Prefixes of the annotations that keep their values.
const KEPT_ANNOTATIONS: [&str; 6] = [
    "kvfleet.dev/",
    "kubectl.kubernetes.io/restartedAt",
    "deployment.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
];

pub fn document(value: &mut Value) {
    match value {
        Value::Object(fields) => object(fields),
        Value::Array(items) => items.iter_mut().for_each(document),
        // A rollout's status holds part of the spec as JSON.
        Value::String(string) => match serde_json::from_str(string) {
            Ok(mut nested @ (Value::Object(_) | Value::Array(_))) => {
                document(&mut nested);
                *string = nested.to_string();
            }
            _ => *string = text(string),
        },
        _ => {}
    }
}

fn object(fields: &mut Map<String, Value>) {
    fields.remove("managedFields");
    let is_own = fields
        .get("name")
        .and_then(Value::as_str)
        .is_some_and(|name| OWN_CONTAINERS.contains(&name));
    // The status of another container quotes its termination message or its log.
    let is_foreign_status = !is_own && fields.contains_key("restartCount");
    for (name, value) in fields {
        match (name.as_str(), &mut *value) {
            (_, Value::Object(annotations)) if name.to_lowercase().ends_with("annotations") => {
                let is_kept = |key: &str| KEPT_ANNOTATIONS.iter().any(|prefix| key.starts_with(prefix));
                annotations
                    .iter_mut()
                    .filter(|(key, _)| !is_kept(key))
                    .for_each(|(_, value)| erase(value));
            }
            ("env" | "httpHeaders", Value::Array(items)) => items.iter_mut().filter_map(|item| item.get_mut("value")).for_each(erase),
            ("args" | "command", _) if !is_own => erase(value),
            ("state" | "lastState", Value::Object(states)) if is_foreign_status => {
                states.values_mut().filter_map(|state| state.get_mut("message")).for_each(erase);
            }
            // The prefix of a grant is part of a key. The others are options of volume drivers.
            ("prefix" | "volumeAttributes" | "options", _) => erase(value),
            _ => {}
        }
        document(value);
    }
}

/// Replaces every string that is not empty, and keeps the structure.
fn erase(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(erase),
        Value::Array(items) => items.iter_mut().for_each(erase),
        Value::String(string) if !string.is_empty() => REDACTED.clone_into(string),
        _ => {}
    }
}

/// Removes private keys, tokens, and the user information and query of URLs.
pub fn text(text: &str) -> String {
    let text = replace_from(text, "-----BEGIN ", private_key);
    let text = replace_from(&text, "://", url);
    let text = replace_from(&text, "eyJ", |rest| {
        let token = word(rest);
        token.contains('.').then(|| (token.len(), REDACTED.to_owned()))
    });
    ["Bearer ", "bearer ", "AGE-SECRET-KEY-"].iter().fold(text, |text, marker| {
        replace_from(&text, marker, |rest| {
            let secret = word(rest.strip_prefix(marker)?);
            // "a bearer token" is prose.
            (secret.len() >= 12).then(|| (marker.len() + secret.len(), format!("{marker}{REDACTED}")))
        })
    })
}

/// Calls `replacement` with the text from each `marker` on. It returns the number of bytes to replace, at least 1, and the new text.
fn replace_from(text: &str, marker: &str, replacement: impl Fn(&str) -> Option<(usize, String)>) -> String {
    let mut result = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find(marker) {
        let (before, found) = rest.split_at(start);
        let (length, new) = replacement(found).unwrap_or_else(|| (marker.len(), marker.to_owned()));
        result.extend([before, &new]);
        rest = found.split_at(length).1;
    }
    result + rest
}

/// Returns the leading characters that a token can consist of.
fn word(text: &str) -> &str {
    let is_end = |character: char| !character.is_ascii_alphanumeric() && !"-_.~+/=".contains(character);
    text.split(is_end).next().unwrap_or_default()
}

fn private_key(text: &str) -> Option<(usize, String)> {
    const LABEL_END: &str = "PRIVATE KEY-----";
    let (label, _) = text.strip_prefix("-----BEGIN ")?.split_once("-----")?;
    let mut ends = text.match_indices(LABEL_END).map(|(start, _)| start + LABEL_END.len());
    // A key without an end takes the rest of the text with it.
    label
        .ends_with("PRIVATE KEY")
        .then(|| (ends.nth(1).unwrap_or(text.len()), REDACTED.to_owned()))
}

/// `text` starts with `://`.
fn url(text: &str) -> Option<(usize, String)> {
    let is_end = |character: char| character.is_whitespace() || "\"\\<>".contains(character);
    let url = text.strip_prefix("://")?.split(is_end).next()?;
    // A password may hold an unescaped `/` or `?`, so the last `@` ends it. `/@me` is a path of the API.
    let (user, rest) = match url.rsplit_once('@') {
        Some((user, rest)) if !user.ends_with('/') || !rest.starts_with("me") => (format!("{REDACTED}@"), rest),
        _ => (String::new(), url),
    };
    // An `@` after a `?` may instead be part of the query, whose rest is as secret.
    let is_ambiguous = url.len() > rest.len() && url.split_at(url.len() - rest.len()).0.contains('?');
    let replaced = match rest.split_once('?') {
        _ if is_ambiguous => REDACTED.to_owned(),
        Some((location, _)) => format!("{user}{location}?{REDACTED}"),
        None => format!("{user}{rest}"),
    };
    Some(("://".len() + url.len(), format!("://{replaced}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn credentials_are_removed_from_text() {
        for (original, redacted) in [
            (
                "GET https://me:p/a@ss@s3.example/b failed",
                "GET https://REDACTED@s3.example/b failed",
            ),
            (r#"{"url":"http://s3/b?X-Amz-Signature=abc"}"#, r#"{"url":"http://s3/b?REDACTED"}"#),
            ("http://s3/b?user=a@b&sig=c é", "http://REDACTED é"),
            ("token=eyJhbGc.eyJzdWI.c2ln-_, é", "token=REDACTED, é"),
            ("Authorization: Bearer 0123456789abcdef\n", "Authorization: Bearer REDACTED\n"),
            ("AGE-SECRET-KEY-1QQQQQQQQQQQQQ", "AGE-SECRET-KEY-REDACTED"),
            (
                "a -----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY----- b",
                "a REDACTED b",
            ),
            ("-----BEGIN PRIVATE KEY-----\nMHc", "REDACTED"),
        ] {
            assert_eq!(text(original), redacted);
        }
    }

    #[test]
    fn harmless_text_is_kept() {
        let harmless = "http://demo:8080/api/v1/tenants/@me needs a bearer token; keyJar -----BEGIN CERTIFICATE----- ://";
        assert_eq!(text(harmless), harmless);
    }

    #[test]
    fn free_text_fields_lose_their_values() {
        let sidecar = json!({"name": "proxy", "args": ["--key=planted"], "livenessProbe": {"exec": {"command": ["planted"]}}});
        let own = json!({"name": "kvnode", "args": ["--config"], "env": [{"name": "TOKEN", "value": "planted"}]});
        let mut object = json!({
            "metadata": {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": "planted", "kvfleet.dev/spec-hash": "1f"}},
            "spec": {"containers": [sidecar, own], "grants": [{"rules": [{"prefix": "planted/"}]}]},
            "status": {
                "fields": json!({"podAnnotations": {"vault": "planted"}}).to_string(),
                "containerStatuses": [{"name": "proxy", "restartCount": 1, "lastState": {"terminated": {"message": "planted"}}}],
            },
        });
        document(&mut object);
        let redacted = object.to_string();
        assert!(!redacted.contains("planted"), "{redacted}");
        assert!(
            ["TOKEN", "--config", "1f", "vault"].iter().all(|kept| redacted.contains(kept)),
            "{redacted}"
        );
    }
}
