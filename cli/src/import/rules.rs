//! Checks a record with the members' rules, so that a source is rejected before its first write, and encodes it for a request.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use kvfleet_api::{
    access::{Permissions, Scope},
    export::parts::Shape,
    record::{
        Kind, list,
        rules::{self, InvalidValue, MAX_JSON_DEPTH, MAX_TYPE_BYTES, Violation},
    },
    tenant::{Access, TenantLimits, bounds},
};
use kvfleet_units::duration;
use serde::Serialize;

use super::{
    number,
    record::{Expiry, Extent, Record},
};
use crate::{
    error::{Error, ErrorKind},
    output::{bytes, quoted},
};

/// Allows for the batches that wait in the queue, and for a member's clock being ahead.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);

/// The tenant's limits, the token's rights, and the options that change records.
pub struct Rules {
    pub limits: TenantLimits,
    /// Empty for an admin, who may write every key.
    writable_prefixes: Vec<String>,
    renaming: Renaming,
    ttl: Option<u64>,
    /// An expiry time nearer than this is sent as a TTL. A member rejects a time in the past before it looks up the idempotency key, so
    /// the retry of an applied request would fail.
    near_expiry_ms: u64,
}

/// The prefix that is removed from a key of the source, and the one that takes its place. Each may be empty.
pub struct Renaming {
    pub strip: String,
    pub prepend: String,
}

/// A record that the tenant accepts.
pub struct Encoded {
    pub key: String,
    /// A JSON object with the fields of a put, without `op`.
    pub json: String,
    /// Bytes that count against the storage quota.
    pub charge: u64,
    pub gets_default_ttl: bool,
    /// Whether the value was sent before, in parts.
    pub has_parts: bool,
}

#[derive(Serialize)]
struct Fields<'a> {
    key: &'a str,
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parts: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    meta: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<&'a str>,
}

/// Parses seconds or a duration into milliseconds. 0 is no expiry.
pub fn parse_ttl(text: &str) -> Result<u64, String> {
    match duration::ttl_milliseconds(&number::plain(text.trim())) {
        Ok(ms @ (0 | bounds::TTL_MIN_MS..=bounds::TTL_MAX_MS)) => Ok(ms),
        Ok(_) => Err("a TTL is from one second to ten years, or 0 for none".to_owned()),
        Err(_) => Err("write seconds (90) or a duration (90s, 1.5h, 7d), or 0 for no expiry".to_owned()),
    }
}

impl Rules {
    /// Fails if the tenant or the token allows no write.
    pub fn new(
        limits: TenantLimits,
        permissions: &Permissions,
        renaming: Renaming,
        ttl: Option<u64>,
        retry: Duration,
    ) -> Result<Self, Error> {
        let writable = permissions
            .rules
            .iter()
            .filter(|rule| rule.scopes.contains(&Scope::Write) && !permissions.admin);
        let writable_prefixes: Vec<_> = writable.map(|rule| rule.prefix.clone()).collect();
        if limits.access != Access::ReadWrite {
            return Err(Error::new(
                ErrorKind::Denied,
                "it accepts no writes; set its spec.access to ReadWrite, and its KvCluster's spec.maintenance.readOnly to false",
            ));
        }
        if writable_prefixes.is_empty() && !permissions.admin {
            return Err(Error::new(
                ErrorKind::Denied,
                "the token may only read; use one with the scope `write`",
            ));
        }
        Ok(Rules {
            limits,
            writable_prefixes,
            renaming,
            ttl,
            near_expiry_ms: u64::try_from((retry + EXPIRY_MARGIN).as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Returns the size above which the text of an entry cannot be a valid record. JSON may escape one byte as six.
    pub fn max_entry_bytes(&self) -> usize {
        usize::try_from(6 * self.limits.max_value_size + (256 << 10)).unwrap_or(usize::MAX)
    }

    pub fn too_large(&self) -> String {
        let limit = bytes(self.limits.max_value_size);
        format!("the value is larger than {limit}; raise the Tenant's limits.maxValueSize")
    }

    /// Returns `None` if the record has expired. An error has the cause and the remedy.
    pub fn encode(&self, record: &Record, now_ms: u64) -> Result<Option<Encoded>, String> {
        let key = self.key(&record.key)?;

        let (ttl, expires_at) = match self.expiry(record.expiry)? {
            Expiry::Until(at_ms) if at_ms < now_ms + bounds::TTL_MIN_MS => return Ok(None),
            Expiry::Until(at_ms) if at_ms - now_ms > self.near_expiry_ms => (None, Some(at_ms)),
            Expiry::Until(at_ms) => (Some(at_ms - now_ms), None),
            Expiry::For(ms) => (Some(ms), None),
            _ => (None, None),
        };
        if let Some(ms) = ttl.or(expires_at.map(|at_ms| at_ms - now_ms)) {
            rules::check_ttl(&self.limits, Some(ms).filter(|ms| *ms > 0)).map_err(|violation| self.describe_ttl(violation, ms))?;
        }

        let (parts, value_charge) = match record.extent {
            Extent::AfterParts(parts) => (Some(parts), 0),
            Extent::Whole | Extent::Part(_) => (None, self.value_charge(record)?),
        };
        let charge = rules::charge(&key, value_charge, &self.metadata(&record.meta)?);

        if !record.content_type.as_deref().is_none_or(rules::is_media_type) {
            return Err(format!(
                "content_type must be the media type of a value, with at most {MAX_TYPE_BYTES} characters, such as text/plain"
            ));
        }

        let fields = Fields {
            key: &key,
            kind: record.kind.as_str(),
            value_base64: parts.is_none().then(|| STANDARD.encode(&record.value)),
            parts,
            content_type: record.content_type.as_deref(),
            meta: &record.meta,
            ttl: ttl.map(|ms| format!("{ms}ms")),
            expires_at: expires_at.map(|ms| ms.to_string()),
            timestamp: record.timestamp.as_deref(),
        };
        Ok(Some(Encoded {
            json: serde_json::to_string(&fields).map_err(|error| error.to_string())?,
            key,
            charge,
            has_parts: parts.is_some(),
            gets_default_ttl: ttl.or(expires_at).is_none() && rules::default_ttl_ms(&self.limits).is_some(),
        }))
    }

    /// Whether the record is a collection that a put would not accept.
    pub fn needs_parts(&self, record: &Record) -> bool {
        Shape::of(record.kind.as_str(), record.content_type.as_deref()).is_some() && self.value_charge(record).is_err()
    }

    /// Returns the key in the tenant.
    pub fn key(&self, original: &str) -> Result<String, String> {
        let Renaming { strip, prepend } = &self.renaming;
        let Some(rest) = original.strip_prefix(strip.as_str()) else {
            let strip = quoted(strip);
            return Err(format!(
                "the key does not start with {strip}; correct --strip-prefix, or export only that prefix"
            ));
        };
        let key = format!("{prepend}{rest}");

        if key.is_empty() && !original.is_empty() {
            return Err("--strip-prefix removes the whole key; shorten it, or pass --prefix".to_owned());
        }
        if original.is_empty() || rules::check_key(&key).is_err() {
            return Err("a key must not be empty or contain NUL; rename it in the source".to_owned());
        }
        if rules::check_key_length(&self.limits, &key).is_err() {
            let limit = self.limits.max_key_length;
            let bytes = bounds::key_bytes(limit);
            let remedy = "shorten it, or raise the Tenant's limits.maxKeyLength";
            return Err(format!("the key is longer than {limit} characters or {bytes} bytes; {remedy}"));
        }
        if !self.writable_prefixes.is_empty() && !self.writable_prefixes.iter().any(|prefix| key.starts_with(prefix)) {
            let prefixes = self.writable_prefixes.join(", ");
            return Err(format!("the token may write only below {prefixes}; use --prefix or another token"));
        }
        Ok(key)
    }

    /// Applies `--ttl`, and returns `Unset`, `For` or `Until`.
    fn expiry(&self, expiry: Expiry) -> Result<Expiry, String> {
        Ok(match (expiry, self.ttl) {
            (Expiry::Unleased, _) if self.limits.ttl_max_ms.is_none() => Expiry::For(0),
            (Expiry::For(_) | Expiry::Until(_), _) | (Expiry::Unset, None) => expiry,
            (_, Some(ms)) => Expiry::For(ms),
            (Expiry::Never | Expiry::Unleased, None) => Expiry::For(0),
            (Expiry::Leased, None) => {
                return Err("the key has a lease or a session, whose time is not in the source; pass --ttl (0: no expiry)".to_owned());
            }
        })
    }

    fn describe_ttl(&self, violation: Violation, ms: u64) -> String {
        match (violation, self.limits.ttl_max_ms.map(duration::format)) {
            (Violation::TtlTooShort, _) => "the TTL is below one second; correct it in the source".to_owned(),
            (_, Some(limit)) if ms == 0 => format!("the record has no expiry, and the tenant allows at most {limit}; pass --ttl"),
            (_, Some(limit)) => format!("the TTL is above {limit}; raise the Tenant's ttl.max"),
            (_, None) => "the TTL is above ten years; shorten or remove it in the source".to_owned(),
        }
    }

    fn value_charge(&self, Record { kind, value, .. }: &Record) -> Result<u64, String> {
        rules::check_value(*kind, value).map_err(|invalid| match invalid {
            InvalidValue::NotUtf8(_) => format!("a value of kind {} must be UTF-8; use the kind bytes", kind.as_str()),
            InvalidValue::NotJson(error) => format!("the value is not JSON: {error}"),
            InvalidValue::TooDeep => format!("the value is nested more than {MAX_JSON_DEPTH} levels deep; import it as a string"),
            InvalidValue::NotList(_) => "a list must be a JSON array of strings".to_owned(),
            InvalidValue::NotCounter => "a counter must be a 64-bit integer, such as -17".to_owned(),
        })?;
        rules::check_value_size(&self.limits, *kind, value.len() as u64).map_err(|_| self.too_large())?;
        if *kind != Kind::List {
            return Ok(value.len() as u64);
        }

        let mut count = 0;
        let mut charge = 0;
        let counted = list::for_each(value, |element| {
            count += 1;
            charge += list::element_charge(element);
        });
        counted.map_err(|error| error.to_string())?;
        rules::check_list_size(&self.limits, count, charge).map_err(|_| self.too_large())?;
        Ok(charge)
    }

    /// Returns the metadata in the form in which it is stored.
    fn metadata(&self, meta: &BTreeMap<String, String>) -> Result<Vec<(String, String)>, String> {
        for (name, value) in meta {
            if !rules::is_metadata_name(name) {
                return Err(format!("meta {name:?}: use lower case letters, digits, `-`, `_` and `.` in a name"));
            }
            if !rules::is_metadata_value(value) {
                return Err(format!("meta {name:?}: remove line breaks and surrounding spaces from its value"));
            }
        }
        let metadata = Vec::from_iter(meta.clone());
        if rules::check_metadata_size(&self.limits, &metadata).is_err() {
            let limit = bytes(self.limits.max_metadata_size);
            return Err(format!(
                "the metadata is larger than {limit}; raise the Tenant's limits.maxMetadataSize"
            ));
        }
        Ok(metadata)
    }
}
