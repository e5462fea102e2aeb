//! Operations that come in a JSON body: those of a batch and of a transaction, and the one of a `POST /keys`. In: the body. Out: what the
//! state machine is to do, in their order, each fault with a pointer to its place. Absent: limits of the tenant.
//!
//! A value goes from the body into the operation as it stands there: a JSON value is never parsed, so its numbers stay what they are.

pub(in crate::http) mod import_line;

use std::{collections::BTreeMap, fmt, marker::PhantomData};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::{Code, record::Kind, tenant::bounds};
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

use super::{
    expiry, kind,
    metadata::{self, texts},
    timestamp,
};
use crate::{
    app::batch_too_large,
    protocol::{
        json::{Object, invalid},
        problem::Failure,
    },
    state::{Add, Check, Condition, Delete, End, NewValue, Operation, Pop, Push, Put, Ttl, Update, each_element},
};

/// One operation, as it is sent.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct Sent<'b> {
    op: Option<Verb>,
    #[serde(borrow)]
    key: std::borrow::Cow<'b, str>,
    #[serde(borrow, default, deserialize_with = "there")]
    value: Option<&'b RawValue>,
    value_base64: Option<String>,
    kind: Option<std::borrow::Cow<'b, str>>,
    content_type: Option<String>,
    #[serde(default, deserialize_with = "texts")]
    meta: Option<BTreeMap<String, String>>,
    #[serde(borrow, default, deserialize_with = "there")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "there")]
    expires_at: Option<&'b RawValue>,
    r#if: Option<Object<If>>,
    /// Of `add`: how much, and between which bounds the sum must stay. Digits, in quotes or not.
    #[serde(borrow, default, deserialize_with = "there")]
    add: Option<&'b RawValue>,
    #[serde(borrow)]
    min: Option<&'b RawValue>,
    #[serde(borrow)]
    max: Option<&'b RawValue>,
    /// Of `push`: an array of strings.
    #[serde(borrow, default, deserialize_with = "there")]
    values: Option<&'b RawValue>,
    /// Of `pop`: how many.
    count: Option<u32>,
    /// Of both: where.
    end: Option<End>,
    /// When it happened, says the client.
    #[serde(borrow)]
    timestamp: Option<&'b RawValue>,
}

/// A list of a batch. What is beyond the limit of any call is counted and not kept.
#[derive(Debug)]
pub(in crate::http) struct List<T> {
    kept: Vec<T>,
    more: usize,
}

impl<T> Default for List<T> {
    fn default() -> Self {
        List { kept: Vec::new(), more: 0 }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Each<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Each<T> {
            type Value = List<T>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a list")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<List<T>, A::Error> {
                let mut list = List::default();
                while list.kept.len() < bounds::BATCH_OPERATIONS_MAX {
                    match items.next_element()? {
                        Some(Object(item)) => list.kept.push(item),
                        None => return Ok(list),
                    }
                }
                while items.next_element::<IgnoredAny>()?.is_some() {
                    list.more += 1;
                }
                Ok(list)
            }
        }
        deserializer.deserialize_seq(Each(PhantomData))
    }
}

impl<T> List<T> {
    /// All of it.
    ///
    /// # Errors
    /// When there is more than the call may have.
    pub(in crate::http) fn all(self, most: u64) -> Result<Vec<T>, Failure> {
        if self.more == 0 && self.kept.len() as u64 <= most {
            Ok(self.kept)
        } else {
            Err(batch_too_large("operations", most))
        }
    }
}

/// What is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::http) enum Verb {
    /// Writes a record, whatever is there.
    Put,
    /// Writes a record where there is none.
    Create,
    /// Changes a record that is there.
    Update,
    /// Deletes a record.
    Delete,
    /// Adds to a counter.
    Add,
    /// Adds elements to a list.
    Push,
    /// Takes elements off a list.
    Pop,
}

/// What must hold of a record: one of the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct If {
    revision: Option<u64>,
    #[serde(default, deserialize_with = "super::boolean::optional")]
    exists: Option<bool>,
}

/// A condition on any record.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct SentCheck {
    key: String,
    revision: Option<u64>,
    #[serde(default, deserialize_with = "super::boolean::optional")]
    exists: Option<bool>,
}

/// What is there, be it `null`.
pub(super) fn there<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

impl If {
    /// # Errors
    /// When it says nothing, or two things.
    fn condition(self, at: &str) -> Result<Condition, Failure> {
        match (self.revision, self.exists) {
            (Some(0), None) | (None, Some(false)) => Ok(Condition::Absent),
            (Some(revision), None) => Ok(Condition::Revision(revision)),
            (None, Some(true)) => Ok(Condition::Present),
            (None, None) | (Some(_), Some(_)) => Err(invalid(at, "say either `revision` (0 = absent) or `exists`")),
        }
    }
}

impl SentCheck {
    /// The check that stands at `at`.
    pub(in crate::http) fn check(self, at: &str) -> Result<Check, Failure> {
        let SentCheck { key, revision, exists } = self;
        let condition = If { revision, exists }.condition(at)?;
        check_key(&key, at)?;
        Ok(Check { key, condition })
    }
}

impl<'b> Sent<'b> {
    /// The same for a call that does only this.
    pub(in crate::http) fn only(mut self, verb: Verb) -> Result<Self, Failure> {
        match self.op.replace(verb) {
            Some(other) if other != verb => Err(invalid(
                "/op",
                "this call does only one thing; leave `op` out, or send it to /batch",
            )),
            _ => Ok(self),
        }
    }

    /// Whether a record that is there already is the reason for a refusal.
    pub(in crate::http) fn creates(&self) -> bool {
        self.op == Some(Verb::Create)
    }

    /// The operation that stands at `at`, a JSON pointer.
    pub(in crate::http) fn operation(self, body: &Bytes, at: &str, now_ms: u64) -> Result<Operation, Failure> {
        let said = timestamp::of_member(self.timestamp.map(plain).as_deref(), at)?;
        Ok(self.bare(body, at, now_ms)?.said_at(said))
    }

    /// The same without its timestamp.
    fn bare(mut self, body: &Bytes, at: &str, now_ms: u64) -> Result<Operation, Failure> {
        let verb = self
            .op
            .ok_or_else(|| invalid(at, "`op` is put, create, update, delete, add, push or pop"))?;
        check_key(&self.key, at)?;
        let condition = self
            .r#if
            .map_or(Ok(Condition::None), |Object(one)| one.condition(&format!("{at}/if")))?;
        let ttl = lifetime(self.ttl, self.expires_at, at, now_ms)?;
        let unused = |name: &str, is_there: bool| match is_there {
            true => Err(invalid(&format!("{at}/{name}"), "this operation has no such member")),
            false => Ok(()),
        };
        if verb != Verb::Add {
            unused("add", self.add.is_some())?;
            unused("min", self.min.is_some())?;
            unused("max", self.max.is_some())?;
        }
        let changes_list = matches!(verb, Verb::Push | Verb::Pop);
        unused("values", verb != Verb::Push && self.values.is_some())?;
        unused("count", verb != Verb::Pop && self.count.is_some())?;
        unused("end", !changes_list && self.end.is_some())?;
        if matches!(verb, Verb::Delete | Verb::Add) || changes_list {
            unused("value", self.value.is_some())?;
            unused("value_base64", self.value_base64.is_some())?;
            unused("meta", self.meta.is_some())?;
            unused("kind", self.kind.is_some())?;
            unused("content_type", self.content_type.is_some())?;
        }
        if self.content_type.as_deref().is_some_and(|text| !kind::is_media_type(text)) {
            let at = format!("{at}/content_type");
            return Err(invalid(&at, "it is a media type of at most 256 characters, such as text/plain"));
        }
        let metadata = metadata::of_body(self.meta.take(), at)?;
        let key = self.key.clone().into_owned();
        match verb {
            Verb::Delete => {
                unused("ttl", ttl != Ttl::Default)?;
                Ok(Operation::Delete(Delete { key, condition }))
            }
            Verb::Add => {
                let number = |name: &str, raw: Option<&RawValue>| raw.map(|raw| whole(raw, &format!("{at}/{name}"))).transpose();
                let amount = number("add", self.add)?.ok_or_else(|| invalid(at, "`add` says how much is added"))?;
                Ok(Operation::Add(Add {
                    key,
                    amount,
                    least: number("min", self.min)?,
                    most: number("max", self.max)?,
                    ttl,
                    condition,
                }))
            }
            Verb::Push | Verb::Pop => {
                let change = Change {
                    verb,
                    values: self.values,
                    count: self.count,
                    end: self.end.unwrap_or_default(),
                };
                change.operation(body, at, key, (ttl, condition))
            }
            Verb::Put | Verb::Create => {
                let condition = match (verb, condition) {
                    (Verb::Create, Condition::None) => Condition::Absent,
                    (Verb::Create, _) => {
                        return Err(invalid(
                            &format!("{at}/if"),
                            "create has a condition of its own: the record is absent",
                        ));
                    }
                    (_, condition) => condition,
                };
                let (value, kind) = self
                    .value(body, at)?
                    .ok_or_else(|| invalid(at, "`value` or `value_base64` is missing"))?;
                Ok(Operation::Put(Put {
                    key,
                    value,
                    kind,
                    content_type: self.content_type,
                    metadata,
                    ttl,
                    condition,
                }))
            }
            Verb::Update => {
                let value = self.value(body, at)?;
                unused("kind", value.is_none() && self.kind.is_some())?;
                unused("content_type", value.is_none() && self.content_type.is_some())?;
                // A string in quotes never becomes JSON, nor the reverse; digits may be a counter's either way.
                let fits = |kind: Kind, sent: Kind, value: &Bytes| match sent {
                    _ if self.kind.is_some() => kind == sent,
                    Kind::Json => kind == Kind::Json || kind == Kind::Counter && kind::check(kind, value).is_ok(),
                    Kind::List => matches!(kind, Kind::Json | Kind::List),
                    _ => kind != Kind::Json && kind::check(kind, value).is_ok(),
                };
                Ok(Operation::Update(Update {
                    key,
                    value: value.map(|(value, sent)| NewValue {
                        kinds: Kind::ALL.iter().copied().filter(|kind| fits(*kind, sent, &value)).collect(),
                        value,
                        content_type: self.content_type,
                    }),
                    metadata,
                    ttl,
                    condition,
                }))
            }
        }
    }

    /// The value and its kind: a string is text, an array of strings a list, anything else JSON, unless `kind` says otherwise.
    fn value(&self, body: &Bytes, at: &str) -> Result<Option<(Bytes, Kind)>, Failure> {
        let named = self
            .kind
            .as_deref()
            .map(|name| Kind::parse(name).ok_or_else(|| invalid(&format!("{at}/kind"), "it is string, json, bytes, counter or list")));
        let named = named.transpose()?;
        let (value, kind) = match (self.value, &self.value_base64) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err(invalid(at, "give `value` or `value_base64`, not both")),
            (None, Some(text)) => {
                let decoded = STANDARD.decode(text);
                let bytes = decoded.map_err(|_| invalid(&format!("{at}/value_base64"), "it is not base64 (RFC 4648, with padding)"))?;
                (Bytes::from(bytes), named.unwrap_or(Kind::Bytes))
            }
            (Some(raw), None) => match (raw.get().starts_with('"'), named) {
                (true, None | Some(Kind::String | Kind::Bytes | Kind::Counter)) => {
                    let text = serde_json::from_str::<String>(raw.get());
                    let text = text.map_err(|_| invalid(&format!("{at}/value"), "it is no text: half of a surrogate pair is in it"))?;
                    (Bytes::from(text), named.unwrap_or(Kind::String))
                }
                (_, kind) => {
                    let value = body.slice_ref(raw.get().as_bytes());
                    let unless_said = || match raw.get().starts_with('[') && kind::check(Kind::List, &value).is_ok() {
                        true => Kind::List,
                        false => Kind::Json,
                    };
                    let kind = kind.unwrap_or_else(unless_said);
                    (value, kind)
                }
            },
        };
        kind::check(kind, &value).map_err(|failure| failure.pointer(format!("{at}/value")))?;
        Ok(Some((value, kind)))
    }
}

/// A string without its quotes; anything else as it stands there.
fn plain(raw: &RawValue) -> std::borrow::Cow<'_, str> {
    match serde_json::from_str::<std::borrow::Cow<'_, str>>(raw.get()) {
        Ok(text) => text.into_owned().into(),
        Err(_) => raw.get().into(),
    }
}

fn whole(raw: &RawValue, at: &str) -> Result<i64, Failure> {
    plain(raw)
        .parse()
        .map_err(|_| invalid(at, "it is a whole number of 64 bits, in quotes or not"))
}

/// What every tenant's keys have in common; `at` is where this one stands.
pub(in crate::http) fn check_key(key: &str, at: &str) -> Result<(), Failure> {
    if key.is_empty() || key.contains('\0') {
        let detail = format!("{at}/key: a key has at least one character, and no NUL");
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{at}/key")));
    }
    // No tenant has longer ones, and the store could not look for much longer ones.
    if key.len() > bounds::KEY_LENGTH_MAX as usize {
        let detail = format!("{at}/key: a key has at most {} bytes", bounds::KEY_LENGTH_MAX);
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{at}/key")));
    }
    Ok(())
}

/// What a `POST` to a list says.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct SentChange<'b> {
    op: Verb,
    #[serde(borrow, default, deserialize_with = "there")]
    values: Option<&'b RawValue>,
    count: Option<u32>,
    end: Option<End>,
    #[serde(borrow, default, deserialize_with = "there")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "there")]
    expires_at: Option<&'b RawValue>,
}

impl SentChange<'_> {
    /// The operation on the list of this key.
    pub(in crate::http) fn operation(self, body: &Bytes, key: String, condition: Condition, now_ms: u64) -> Result<Operation, Failure> {
        let ttl = lifetime(self.ttl, self.expires_at, "", now_ms)?;
        let change = Change {
            verb: self.op,
            values: self.values,
            count: self.count,
            end: self.end.unwrap_or_default(),
        };
        change.operation(body, "", key, (ttl, condition))
    }
}

/// A change of a list.
struct Change<'b> {
    verb: Verb,
    values: Option<&'b RawValue>,
    count: Option<u32>,
    end: End,
}

impl Change<'_> {
    fn operation(self, body: &Bytes, at: &str, key: String, (ttl, condition): (Ttl, Condition)) -> Result<Operation, Failure> {
        let Change { verb, values, count, end } = self;
        let there = |name: &str| format!("{at}/{name}");
        match verb {
            Verb::Push => {
                if count.is_some() {
                    return Err(invalid(&there("count"), "push adds all of `values`; `count` is for pop"));
                }
                let values = values.ok_or_else(|| invalid(at, "`values` is an array of the strings that are added"))?;
                let values = body.slice_ref(values.get().as_bytes());
                let most = bounds::LIST_LENGTH_MAX;
                each_element(&values, |_| {})
                    .map_err(|_| invalid(&there("values"), &format!("it is an array of at most {most} strings")))?;
                Ok(Operation::Push(Push {
                    key,
                    values,
                    end,
                    ttl,
                    condition,
                }))
            }
            Verb::Pop => {
                if values.is_some() {
                    return Err(invalid(
                        &there("values"),
                        "pop answers with what it takes off; `values` is for push",
                    ));
                }
                let count = count.unwrap_or(1);
                if !(1..=Pop::MOST).contains(&count) {
                    return Err(invalid(&there("count"), &format!("it is from 1 to {}", Pop::MOST)));
                }
                Ok(Operation::Pop(Pop {
                    key,
                    count,
                    end,
                    ttl,
                    condition,
                }))
            }
            _ => Err(invalid(&there("op"), "a list takes push and pop; other operations go to /batch")),
        }
    }
}

/// What a `POST` to a counter says.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct Sum<'b> {
    #[serde(borrow)]
    add: &'b RawValue,
    #[serde(borrow)]
    min: Option<&'b RawValue>,
    #[serde(borrow)]
    max: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "there")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "there")]
    expires_at: Option<&'b RawValue>,
}

impl Sum<'_> {
    /// The operation on the counter of this key.
    pub(in crate::http) fn operation(self, key: String, condition: Condition, now_ms: u64) -> Result<Operation, Failure> {
        Ok(Operation::Add(Add {
            key,
            amount: whole(self.add, "/add")?,
            least: self.min.map(|raw| whole(raw, "/min")).transpose()?,
            most: self.max.map(|raw| whole(raw, "/max")).transpose()?,
            ttl: lifetime(self.ttl, self.expires_at, "", now_ms)?,
            condition,
        }))
    }
}

/// How long a record is to live, as the members at `at` say.
fn lifetime(ttl: Option<&RawValue>, expires_at: Option<&RawValue>, at: &str, now_ms: u64) -> Result<Ttl, Failure> {
    let (ttl, expires_at) = (ttl.map(plain), expires_at.map(plain));
    expiry::of_texts(ttl.as_deref(), expires_at.as_deref(), || now_ms).map_err(|Failure(mut problem)| {
        problem.pointer = problem.pointer.map(|name| format!("{at}/{name}"));
        Failure(problem)
    })
}
