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
    metadata::{self, string_map},
    timestamp,
};
use crate::{
    app::batch_too_large,
    protocol::{
        json::{Object, invalid},
        problem::Failure,
    },
    state::{Add, Check, Condition, Delete, ListEnd, NewValue, Operation, Pop, Push, Put, Ttl, Update, each_element},
};

/// One operation, as it is sent.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawOperation<'b> {
    op: Option<OpType>,
    #[serde(borrow)]
    key: std::borrow::Cow<'b, str>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'b RawValue>,
    value_base64: Option<String>,
    kind: Option<std::borrow::Cow<'b, str>>,
    content_type: Option<String>,
    #[serde(default, deserialize_with = "string_map")]
    meta: Option<BTreeMap<String, String>>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    expires_at: Option<&'b RawValue>,
    r#if: Option<Object<RawCondition>>,
    /// Of `add`: how much, and between which bounds the sum must stay. Digits, in quotes or not.
    #[serde(borrow, default, deserialize_with = "present")]
    add: Option<&'b RawValue>,
    #[serde(borrow)]
    min: Option<&'b RawValue>,
    #[serde(borrow)]
    max: Option<&'b RawValue>,
    /// Of `push`: an array of strings.
    #[serde(borrow, default, deserialize_with = "present")]
    values: Option<&'b RawValue>,
    /// Of `pop`: how many.
    count: Option<u32>,
    /// Of both: where.
    end: Option<ListEnd>,
    /// When it happened, says the client.
    #[serde(borrow)]
    timestamp: Option<&'b RawValue>,
}

/// A list of a batch. What is beyond the limit of any call is counted and not kept.
#[derive(Debug)]
pub(in crate::http) struct BoundedList<T> {
    items: Vec<T>,
    excess: usize,
}

impl<T> Default for BoundedList<T> {
    fn default() -> Self {
        BoundedList {
            items: Vec::new(),
            excess: 0,
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for BoundedList<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ListVisitor<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
            type Value = BoundedList<T>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a list")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<BoundedList<T>, A::Error> {
                let mut list = BoundedList::default();
                while list.items.len() < bounds::BATCH_OPERATIONS_MAX {
                    match seq.next_element()? {
                        Some(Object(item)) => list.items.push(item),
                        None => return Ok(list),
                    }
                }
                while seq.next_element::<IgnoredAny>()?.is_some() {
                    list.excess += 1;
                }
                Ok(list)
            }
        }
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

impl<T> BoundedList<T> {
    /// All of it.
    ///
    /// # Errors
    /// When there is more than the call may have.
    pub(in crate::http) fn into_vec(self, max: u64) -> Result<Vec<T>, Failure> {
        if self.excess == 0 && self.items.len() as u64 <= max {
            Ok(self.items)
        } else {
            Err(batch_too_large("operations", max))
        }
    }
}

/// What is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::http) enum OpType {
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
pub(in crate::http) struct RawCondition {
    revision: Option<u64>,
    #[serde(default, deserialize_with = "super::boolean::optional")]
    exists: Option<bool>,
}

/// A condition on any record.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawCheck {
    key: String,
    revision: Option<u64>,
    #[serde(default, deserialize_with = "super::boolean::optional")]
    exists: Option<bool>,
}

/// What is there, be it `null`.
pub(super) fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

impl RawCondition {
    /// # Errors
    /// When it says nothing, or two things.
    fn condition(self, pointer: &str) -> Result<Condition, Failure> {
        match (self.revision, self.exists) {
            (Some(0), None) | (None, Some(false)) => Ok(Condition::Absent),
            (Some(revision), None) => Ok(Condition::Revision(revision)),
            (None, Some(true)) => Ok(Condition::Present),
            (None, None) | (Some(_), Some(_)) => Err(invalid(pointer, "say either `revision` (0 = absent) or `exists`")),
        }
    }
}

impl RawCheck {
    /// The check that stands at `at`.
    pub(in crate::http) fn into_check(self, pointer: &str) -> Result<Check, Failure> {
        let RawCheck { key, revision, exists } = self;
        let condition = RawCondition { revision, exists }.condition(pointer)?;
        check_key(&key, pointer)?;
        Ok(Check { key, condition })
    }
}

impl<'b> RawOperation<'b> {
    /// The same for a call that does only this.
    pub(in crate::http) fn require_op(mut self, op_type: OpType) -> Result<Self, Failure> {
        match self.op.replace(op_type) {
            Some(other) if other != op_type => Err(invalid(
                "/op",
                "this call does only one thing; leave `op` out, or send it to /batch",
            )),
            _ => Ok(self),
        }
    }

    /// Whether a record that is there already is the reason for a refusal.
    pub(in crate::http) fn is_create(&self) -> bool {
        self.op == Some(OpType::Create)
    }

    /// The operation that stands at `at`, a JSON pointer.
    pub(in crate::http) fn into_operation(self, body: &Bytes, pointer: &str, now_ms: u64) -> Result<Operation, Failure> {
        let timestamp_ms = timestamp::from_field(self.timestamp.map(unquote).as_deref(), pointer)?;
        Ok(self.into_untimed(body, pointer, now_ms)?.with_timestamp(timestamp_ms))
    }

    /// The same without its timestamp.
    fn into_untimed(mut self, body: &Bytes, pointer: &str, now_ms: u64) -> Result<Operation, Failure> {
        let op_type = self
            .op
            .ok_or_else(|| invalid(pointer, "`op` is put, create, update, delete, add, push or pop"))?;
        check_key(&self.key, pointer)?;
        let condition = self
            .r#if
            .map_or(Ok(Condition::None), |Object(guard)| guard.condition(&format!("{pointer}/if")))?;
        let ttl = parse_expiry(self.ttl, self.expires_at, pointer, now_ms)?;
        let reject_if = |name: &str, is_present: bool| match is_present {
            true => Err(invalid(&format!("{pointer}/{name}"), "this operation has no such member")),
            false => Ok(()),
        };
        if op_type != OpType::Add {
            reject_if("add", self.add.is_some())?;
            reject_if("min", self.min.is_some())?;
            reject_if("max", self.max.is_some())?;
        }
        let changes_list = matches!(op_type, OpType::Push | OpType::Pop);
        reject_if("values", op_type != OpType::Push && self.values.is_some())?;
        reject_if("count", op_type != OpType::Pop && self.count.is_some())?;
        reject_if("end", !changes_list && self.end.is_some())?;
        if matches!(op_type, OpType::Delete | OpType::Add) || changes_list {
            reject_if("value", self.value.is_some())?;
            reject_if("value_base64", self.value_base64.is_some())?;
            reject_if("meta", self.meta.is_some())?;
            reject_if("kind", self.kind.is_some())?;
            reject_if("content_type", self.content_type.is_some())?;
        }
        if self.content_type.as_deref().is_some_and(|text| !kind::is_media_type(text)) {
            let pointer = format!("{pointer}/content_type");
            return Err(invalid(
                &pointer,
                "it is a media type of at most 256 characters, such as text/plain",
            ));
        }
        let metadata = metadata::from_body(self.meta.take(), pointer)?;
        let key = self.key.clone().into_owned();
        match op_type {
            OpType::Delete => {
                reject_if("ttl", ttl != Ttl::Default)?;
                Ok(Operation::Delete(Delete { key, condition }))
            }
            OpType::Add => {
                let number = |name: &str, raw: Option<&RawValue>| raw.map(|raw| parse_i64(raw, &format!("{pointer}/{name}"))).transpose();
                let amount = number("add", self.add)?.ok_or_else(|| invalid(pointer, "`add` says how much is added"))?;
                Ok(Operation::Add(Add {
                    key,
                    amount,
                    min: number("min", self.min)?,
                    max: number("max", self.max)?,
                    ttl,
                    condition,
                }))
            }
            OpType::Push | OpType::Pop => {
                let change = ListChange {
                    op_type,
                    values: self.values,
                    count: self.count,
                    end: self.end.unwrap_or_default(),
                };
                change.into_operation(body, pointer, key, (ttl, condition))
            }
            OpType::Put | OpType::Create => {
                let condition = match (op_type, condition) {
                    (OpType::Create, Condition::None) => Condition::Absent,
                    (OpType::Create, _) => {
                        return Err(invalid(
                            &format!("{pointer}/if"),
                            "create has a condition of its own: the record is absent",
                        ));
                    }
                    (_, condition) => condition,
                };
                let (value, kind) = self
                    .value(body, pointer)?
                    .ok_or_else(|| invalid(pointer, "`value` or `value_base64` is missing"))?;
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
            OpType::Update => {
                let value = self.value(body, pointer)?;
                reject_if("kind", value.is_none() && self.kind.is_some())?;
                reject_if("content_type", value.is_none() && self.content_type.is_some())?;
                // A string in quotes never becomes JSON, nor the reverse; digits may be a counter's either way.
                let fits = |kind: Kind, sent_kind: Kind, value: &Bytes| match sent_kind {
                    _ if self.kind.is_some() => kind == sent_kind,
                    Kind::Json => kind == Kind::Json || kind == Kind::Counter && kind::check(kind, value).is_ok(),
                    Kind::List => matches!(kind, Kind::Json | Kind::List),
                    _ => kind != Kind::Json && kind::check(kind, value).is_ok(),
                };
                Ok(Operation::Update(Update {
                    key,
                    value: value.map(|(value, sent_kind)| NewValue {
                        kinds: Kind::ALL.iter().copied().filter(|kind| fits(*kind, sent_kind, &value)).collect(),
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
    fn value(&self, body: &Bytes, pointer: &str) -> Result<Option<(Bytes, Kind)>, Failure> {
        let declared = self
            .kind
            .as_deref()
            .map(|name| Kind::parse(name).ok_or_else(|| invalid(&format!("{pointer}/kind"), "it is string, json, bytes, counter or list")));
        let declared = declared.transpose()?;
        let (value, kind) = match (self.value, &self.value_base64) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err(invalid(pointer, "give `value` or `value_base64`, not both")),
            (None, Some(text)) => {
                let decoded = STANDARD.decode(text);
                let bytes =
                    decoded.map_err(|_| invalid(&format!("{pointer}/value_base64"), "it is not base64 (RFC 4648, with padding)"))?;
                (Bytes::from(bytes), declared.unwrap_or(Kind::Bytes))
            }
            (Some(raw), None) => match (raw.get().starts_with('"'), declared) {
                (true, None | Some(Kind::String | Kind::Bytes | Kind::Counter)) => {
                    let text = serde_json::from_str::<String>(raw.get());
                    let text =
                        text.map_err(|_| invalid(&format!("{pointer}/value"), "it is no text: half of a surrogate pair is in it"))?;
                    (Bytes::from(text), declared.unwrap_or(Kind::String))
                }
                (_, kind) => {
                    let value = body.slice_ref(raw.get().as_bytes());
                    let infer_kind = || match raw.get().starts_with('[') && kind::check(Kind::List, &value).is_ok() {
                        true => Kind::List,
                        false => Kind::Json,
                    };
                    let kind = kind.unwrap_or_else(infer_kind);
                    (value, kind)
                }
            },
        };
        kind::check(kind, &value).map_err(|failure| failure.pointer(format!("{pointer}/value")))?;
        Ok(Some((value, kind)))
    }
}

/// A string without its quotes; anything else as it stands there.
fn unquote(raw: &RawValue) -> std::borrow::Cow<'_, str> {
    match serde_json::from_str::<std::borrow::Cow<'_, str>>(raw.get()) {
        Ok(text) => text.into_owned().into(),
        Err(_) => raw.get().into(),
    }
}

fn parse_i64(raw: &RawValue, pointer: &str) -> Result<i64, Failure> {
    unquote(raw)
        .parse()
        .map_err(|_| invalid(pointer, "it is a whole number of 64 bits, in quotes or not"))
}

/// What every tenant's keys have in common; `at` is where this one stands.
pub(in crate::http) fn check_key(key: &str, pointer: &str) -> Result<(), Failure> {
    if key.is_empty() || key.contains('\0') {
        let detail = format!("{pointer}/key: a key has at least one character, and no NUL");
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{pointer}/key")));
    }
    // No tenant has longer ones, and the store could not look for much longer ones.
    if key.len() > bounds::KEY_LENGTH_MAX as usize {
        let detail = format!("{pointer}/key: a key has at most {} bytes", bounds::KEY_LENGTH_MAX);
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{pointer}/key")));
    }
    Ok(())
}

/// What a `POST` to a list says.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawListChange<'b> {
    op: OpType,
    #[serde(borrow, default, deserialize_with = "present")]
    values: Option<&'b RawValue>,
    count: Option<u32>,
    end: Option<ListEnd>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    expires_at: Option<&'b RawValue>,
}

impl RawListChange<'_> {
    /// The operation on the list of this key.
    pub(in crate::http) fn into_operation(
        self,
        body: &Bytes,
        key: String,
        condition: Condition,
        now_ms: u64,
    ) -> Result<Operation, Failure> {
        let ttl = parse_expiry(self.ttl, self.expires_at, "", now_ms)?;
        let change = ListChange {
            op_type: self.op,
            values: self.values,
            count: self.count,
            end: self.end.unwrap_or_default(),
        };
        change.into_operation(body, "", key, (ttl, condition))
    }
}

/// A change of a list.
struct ListChange<'b> {
    op_type: OpType,
    values: Option<&'b RawValue>,
    count: Option<u32>,
    end: ListEnd,
}

impl ListChange<'_> {
    fn into_operation(self, body: &Bytes, pointer: &str, key: String, (ttl, condition): (Ttl, Condition)) -> Result<Operation, Failure> {
        let ListChange {
            op_type,
            values,
            count,
            end,
        } = self;
        let field = |name: &str| format!("{pointer}/{name}");
        match op_type {
            OpType::Push => {
                if count.is_some() {
                    return Err(invalid(&field("count"), "push adds all of `values`; `count` is for pop"));
                }
                let values = values.ok_or_else(|| invalid(pointer, "`values` is an array of the strings that are added"))?;
                let values = body.slice_ref(values.get().as_bytes());
                let max = bounds::LIST_LENGTH_MAX;
                each_element(&values, |_| {})
                    .map_err(|_| invalid(&field("values"), &format!("it is an array of at most {max} strings")))?;
                Ok(Operation::Push(Push {
                    key,
                    values,
                    end,
                    ttl,
                    condition,
                }))
            }
            OpType::Pop => {
                if values.is_some() {
                    return Err(invalid(
                        &field("values"),
                        "pop answers with what it takes off; `values` is for push",
                    ));
                }
                let count = count.unwrap_or(1);
                if !(1..=Pop::MAX_COUNT).contains(&count) {
                    return Err(invalid(&field("count"), &format!("it is from 1 to {}", Pop::MAX_COUNT)));
                }
                Ok(Operation::Pop(Pop {
                    key,
                    count,
                    end,
                    ttl,
                    condition,
                }))
            }
            _ => Err(invalid(&field("op"), "a list takes push and pop; other operations go to /batch")),
        }
    }
}

/// What a `POST` to a counter says.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawAdd<'b> {
    #[serde(borrow)]
    add: &'b RawValue,
    #[serde(borrow)]
    min: Option<&'b RawValue>,
    #[serde(borrow)]
    max: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    expires_at: Option<&'b RawValue>,
}

impl RawAdd<'_> {
    /// The operation on the counter of this key.
    pub(in crate::http) fn into_operation(self, key: String, condition: Condition, now_ms: u64) -> Result<Operation, Failure> {
        Ok(Operation::Add(Add {
            key,
            amount: parse_i64(self.add, "/add")?,
            min: self.min.map(|raw| parse_i64(raw, "/min")).transpose()?,
            max: self.max.map(|raw| parse_i64(raw, "/max")).transpose()?,
            ttl: parse_expiry(self.ttl, self.expires_at, "", now_ms)?,
            condition,
        }))
    }
}

/// How long a record is to live, as the members at `at` say.
fn parse_expiry(ttl: Option<&RawValue>, expires_at: Option<&RawValue>, pointer: &str, now_ms: u64) -> Result<Ttl, Failure> {
    let (ttl, expires_at) = (ttl.map(unquote), expires_at.map(unquote));
    expiry::parse(ttl.as_deref(), expires_at.as_deref(), || now_ms).map_err(|Failure(mut problem)| {
        problem.pointer = problem.pointer.map(|name| format!("{pointer}/{name}"));
        Failure(problem)
    })
}
