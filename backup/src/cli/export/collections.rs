//! Converts the lines of a backup to those of an export: joins the pages of each collection at its key, and drops internal records.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::{export::parts::PART_BYTES, record::Kind, tenant::bounds};
use kvfleet_collections::{
    Type,
    collection::{Collection, Summary},
    tree::PageSource,
};
use serde::Deserialize;
use serde_json::{json, value::RawValue};

use super::pages::{PageKey, PageSpool};
use crate::{
    error::{Error, Result},
    merge::TempSpace,
};

const INTERNAL_START: &[u8] = br#"{"key":"\u0000"#;
/// The last field of an owner.
const PAGED_FIELD: &[u8] = br#","paged":{"#;

#[derive(Deserialize)]
struct Fields<'a> {
    #[serde(borrow)]
    key: &'a RawValue,
    kind: &'a str,
    content_type: Option<String>,
    value: Option<&'a RawValue>,
    value_base64: Option<&'a str>,
    paged: Option<Paged>,
}

#[derive(Clone, Copy, Deserialize)]
struct Paged {
    id: u64,
    count: u64,
    bytes: u64,
    next_page: u64,
}

pub(super) struct CollectionJoiner<'a> {
    temp: &'a TempSpace,
    spool: PageSpool,
}

struct OwnedPages<'a> {
    joiner: &'a CollectionJoiner<'a>,
    id: u64,
}

impl PageSource for OwnedPages<'_> {
    fn read(&self, number: u64) -> std::result::Result<Option<Bytes>, kvfleet_collections::Error> {
        let page = self.joiner.spool.get(PageKey::from(self.id) << 64 | PageKey::from(number));
        page.map(|page| page.map(Bytes::from))
            .map_err(|error| kvfleet_collections::Error::Reply(self.joiner.temp.error(&error).to_string()))
    }
}

fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::internal(format!(
        "the export is incomplete, because an entry of the backup is malformed: {cause}"
    ))
}

impl<'a> CollectionJoiner<'a> {
    pub(super) fn new(temp: &'a TempSpace) -> Result<Self> {
        let spool = PageSpool::new(temp).map_err(|error| temp.error(&error))?;
        Ok(CollectionJoiner { temp, spool })
    }

    /// Takes the next line in key order, with its line feed.
    pub(super) fn convert(&mut self, line: &[u8], write: &mut impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let parse = || serde_json::from_slice::<Fields<'_>>(line).map_err(malformed);
        if line.starts_with(INTERNAL_START) {
            return self.keep_page(&parse()?);
        }
        let Some(end) = memchr::memmem::rfind(line, PAGED_FIELD) else {
            return write(line);
        };
        let fields = parse()?;
        let Some(paged) = fields.paged else { return write(line) };
        let start = format!(r#"{{"key":{},"kind":"{}""#, fields.key, fields.kind);
        let rest = line
            .split_at(end)
            .0
            .strip_prefix(start.as_bytes())
            .ok_or_else(|| malformed(fields.key))?;
        self.spool.flush().map_err(|error| self.temp.error(&error))?;
        let value = self.join(&fields, paged, write)?;
        write(&[start.as_bytes(), value.as_bytes(), rest, b"}\n"].concat())
    }

    fn keep_page(&mut self, fields: &Fields<'_>) -> Result<()> {
        let key: String = serde_json::from_str(fields.key.get()).map_err(malformed)?;
        // The other internal records are the drafts of unfinished imports.
        let Ok(key) = PageKey::from_str_radix(&key.replace(['\0', '.'], ""), 16) else {
            return Ok(());
        };
        let pushed = match fields.value {
            Some(json) => self.spool.push(key, json.get().as_bytes()),
            None => self
                .spool
                .push(key, &STANDARD.decode(fields.value_base64.unwrap_or_default()).map_err(malformed)?),
        };
        pushed.map_err(|error| self.temp.error(&error))
    }

    /// Returns the field with the collection's value. Above 8 MiB, it writes the parts and returns the field `parts`.
    fn join(&self, owner: &Fields<'_>, paged: Paged, write: &mut impl FnMut(&[u8]) -> Result<()>) -> Result<String> {
        let Fields {
            key, kind, content_type, ..
        } = owner;
        let failed = |error| {
            Error::internal(match error {
                kvfleet_collections::Error::Reply(cause) => format!("the export is incomplete: {cause}"),
                kvfleet_collections::Error::Aborted(_) => {
                    format!("the export is incomplete: a page of key {key} is missing or malformed; try an earlier --time")
                }
            })
        };
        let value_type = Type::of(Kind::parse(kind).ok_or_else(|| malformed(key))?, content_type.as_deref());
        let Paged {
            id,
            count,
            bytes,
            next_page,
        } = paged;
        let pages = OwnedPages { joiner: self, id };
        let open = || Collection::open(value_type, Summary { count, bytes, next_page }, &pages).map_err(failed);
        if bytes <= bounds::VALUE_SIZE_MAX {
            return Ok(value_field(&open()?.encode().map_err(failed)?));
        }
        let media = content_type
            .as_ref()
            .map(|media| format!(r#","content_type":{}"#, json!(media)))
            .unwrap_or_default();
        let mut parts = 0;
        let mut next = Some(0);
        while let Some(position) = next {
            let json;
            (json, next) = open()?.part(position, PART_BYTES).map_err(failed)?;
            let line = format!(r#"{{"part_of":{key},"part":{parts},"kind":"{kind}"{media}{}}}"#, value_field(&json));
            write((line + "\n").as_bytes())?;
            parts += 1;
        }
        Ok(format!(r#","parts":{parts}"#))
    }
}

/// Uses base64 if some library would split the line within the value.
fn value_field(json: &[u8]) -> String {
    match str::from_utf8(json) {
        Ok(text) if !text.contains(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']) => format!(r#","value":{text}"#),
        _ => format!(r#","value_base64":"{}""#, STANDARD.encode(json)),
    }
}
