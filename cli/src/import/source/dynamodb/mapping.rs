//! Maps the attributes of an item to the key, the value and the expiry of a record.

use kvfleet_api::record::Kind;

use super::attribute::{Attribute, Item};
use crate::import::record::{Expiry, Invalid, Record};
use crate::import::sink::{Sink, now_ms};
use crate::import::source::tokens::decode_base64;

/// DynamoDB keeps an item whose expiry is more than five years ago, such as 0.
const MAX_EXPIRY_AGE_MS: u64 = (5 * 365 + 1) * 86_400_000;
const MAX_LISTED_NAMES: usize = 20;

#[derive(Clone, Debug, clap::Args)]
pub struct ItemMapping {
    /// The attribute of a DynamoDB item that becomes the key. Repeat it for the sort key
    #[arg(long, value_name = "NAME")]
    key_attribute: Vec<String>,
    /// The text between two key attributes. Default: /
    #[arg(long, value_name = "TEXT", requires = "key_attribute")]
    key_separator: Option<String>,
    /// The attribute that becomes the value. Default: the whole item, as JSON
    #[arg(long, value_name = "NAME", requires = "key_attribute")]
    value_attribute: Option<String>,
    /// The attribute that holds the expiry time, in Unix seconds
    #[arg(long, value_name = "NAME", requires = "key_attribute")]
    ttl_attribute: Option<String>,
}

/// Lists the attributes for a message.
pub fn names(item: &Item<'_>) -> String {
    let names = item.keys().take(MAX_LISTED_NAMES).map(|name| format!("\"{name:.60}\""));
    let more = (item.len() > MAX_LISTED_NAMES).then(|| "...".to_owned());
    names.chain(more).collect::<Vec<_>>().join(", ")
}

fn missing(flag: &str, name: &str, item: &Item<'_>) -> String {
    format!("the item has no attribute \"{name}\"; pass {flag} with one of {}", names(item))
}

impl ItemMapping {
    pub fn is_given(&self) -> bool {
        !self.key_attribute.is_empty()
    }

    pub fn record(&self, item: Item<'_>, sink: &mut Sink) -> Result<Record, Invalid> {
        let key = self.key(&item).map_err(Invalid::without_key)?;
        let expiry = self.expiry(&item, sink);
        let (kind, value) = self.value(item, sink).map_err(|detail| Invalid::new(&key, detail))?;
        Ok(Record::new(key, kind, value, expiry))
    }

    fn key(&self, item: &Item<'_>) -> Result<String, String> {
        let parts = self.key_attribute.iter().map(|name| match item.get(name.as_str()) {
            Some(Attribute::String(text) | Attribute::Binary(text)) => Ok(*text),
            Some(Attribute::Number(number)) => Ok(number.get()),
            Some(_) => Err(format!(
                "the attribute \"{name}\" is not of type S, N or B; pass another --key-attribute"
            )),
            None => Err(missing("--key-attribute", name, item)),
        });
        Ok(parts
            .collect::<Result<Vec<_>, _>>()?
            .join(self.key_separator.as_deref().unwrap_or("/")))
    }

    fn value(&self, mut item: Item<'_>, sink: &mut Sink) -> Result<(Kind, Vec<u8>), String> {
        let is_key = |name: &str| self.key_attribute.iter().any(|key| key == name);
        let value = if let Some(name) = &self.value_attribute {
            let value = item
                .remove(name.as_str())
                .ok_or_else(|| missing("--value-attribute", name, &item))?;
            if item.keys().any(|name| !is_key(name) && self.ttl_attribute.as_deref() != Some(name)) {
                sink.remark("the item has other attributes than --value-attribute, which are not imported");
            }
            value
        } else {
            if item.keys().all(|name| is_key(name)) {
                sink.remark("the item has only its key, as with --projection-expression or a KEYS_ONLY index");
            }
            Attribute::Map(item)
        };
        Ok(match value {
            Attribute::String(text) => (Kind::String, text.into()),
            Attribute::Binary(text) => (Kind::Bytes, decode_base64(text).ok_or("B must be base64")?),
            value => {
                if value.loses_type() {
                    sink.remark("in JSON, a set becomes an array, and a binary attribute becomes base64 text");
                }
                (Kind::Json, serde_json::to_vec(&value).map_err(|error| error.to_string())?)
            }
        })
    }

    fn expiry(&self, item: &Item<'_>, sink: &mut Sink) -> Expiry {
        let Some(name) = &self.ttl_attribute else {
            return Expiry::Never;
        };
        let ms = match item.get(name.as_str()) {
            Some(Attribute::Number(seconds)) => seconds.get().parse::<f64>().ok().map(|seconds| (seconds * 1_000.0) as u64),
            _ => None,
        };
        let cause = match ms {
            Some(ms) if now_ms().saturating_sub(ms) <= MAX_EXPIRY_AGE_MS => return Expiry::Until(ms),
            Some(_) => "is more than five years ago",
            None => "is missing or is not a number",
        };
        sink.remark(&format!("the attribute \"{name}\" {cause}, so the item has no expiry in DynamoDB"));
        Expiry::Never
    }
}
