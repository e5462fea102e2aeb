//! Converts the operations in a JSON body (batch, transaction, `POST /keys`) into operations of the state machine. Each error has a JSON
//! pointer to its field. The tenant's limits are checked later.
//!
//! Values are taken from the body verbatim: a JSON value is never re-encoded, so its numbers keep their digits.

pub(in crate::http) mod import_line;
mod raw;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use kvfleet_api::{Code, record::Kind, tenant::bounds};
use serde_json::value::RawValue;

use self::raw::RawCondition;
pub(in crate::http) use self::raw::{BoundedList, OpType, RawAdd, RawCheck, RawListChange, RawOperation, present};
use super::{expiry, kind, metadata, timestamp};
use crate::{
    app::check_collection,
    limits::scheduler,
    protocol::{
        json::{Object, invalid},
        problem::Failure,
    },
    state::{Add, Check, Condition, Delete, ListEnd, NewValue, Operation, Pop, Push, Put, Ttl, Update, each_element},
};

impl RawCondition {
    /// Fails unless exactly one field is set.
    fn condition(self, pointer: &str) -> Result<Condition, Failure> {
        match (self.revision, self.create_revision, self.exists) {
            (Some(0), None, None) | (None, Some(0), None) | (None, None, Some(false)) => Ok(Condition::Absent),
            (Some(revision), None, None) => Ok(Condition::Revision(revision)),
            (None, Some(revision), None) => Ok(Condition::CreateRevision(revision)),
            (None, None, Some(true)) => Ok(Condition::Present),
            _ => Err(invalid(
                pointer,
                "set exactly one of `revision` (0 = absent), `create_revision` and `exists`",
            )),
        }
    }
}

impl RawCheck {
    /// Converts the check at `pointer`.
    pub(in crate::http) fn into_check(self, pointer: &str) -> Result<Check, Failure> {
        let RawCheck {
            key,
            revision,
            create_revision,
            exists,
        } = self;
        let condition = RawCondition {
            revision,
            create_revision,
            exists,
        }
        .condition(pointer)?;
        check_key(&key, pointer)?;
        Ok(Check { key, condition })
    }
}

impl<'b> RawOperation<'b> {
    /// Sets `op` for an endpoint that has only this operation, and rejects any other.
    pub(in crate::http) fn require_op(mut self, op_type: OpType) -> Result<Self, Failure> {
        match self.op.replace(op_type) {
            Some(other) if other != op_type => Err(invalid(
                "/op",
                "this endpoint has only one operation; omit `op`, or send the operation to /batch",
            )),
            _ => Ok(self),
        }
    }

    /// For a create, a failed condition is reported as `key-exists`.
    pub(in crate::http) fn is_create(&self) -> bool {
        self.op == Some(OpType::Create)
    }

    /// Whether this is an update with a value whose kind is left to the member.
    pub(in crate::http) fn is_undeclared_update(&self) -> bool {
        self.op == Some(OpType::Update) && self.value.is_some() && self.kind.is_none()
    }

    /// Converts the operation at the JSON pointer `pointer`.
    pub(in crate::http) fn into_operation(self, body: &Bytes, pointer: &str, now_ms: u64) -> Result<Operation, Failure> {
        scheduler::checkpoint();
        let timestamp_ms = timestamp::from_field(self.timestamp.map(unquote).as_deref(), pointer)?;
        Ok(self.into_untimed(body, pointer, now_ms)?.with_timestamp(timestamp_ms))
    }

    /// Converts everything but the timestamp.
    fn into_untimed(mut self, body: &Bytes, pointer: &str, now_ms: u64) -> Result<Operation, Failure> {
        let op_type = self
            .op
            .ok_or_else(|| invalid(pointer, "`op` must be put, create, update, delete, add, push or pop"))?;
        check_key(&self.key, pointer)?;
        let condition = self
            .r#if
            .map_or(Ok(Condition::None), |Object(guard)| guard.condition(&format!("{pointer}/if")))?;
        let ttl = parse_expiry(self.ttl, self.expires_at, pointer, now_ms)?;
        let reject_if = |name: &str, is_present: bool| {
            if is_present {
                Err(invalid(&format!("{pointer}/{name}"), "this operation has no such field"))
            } else {
                Ok(())
            }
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
                "must be a media type of at most 256 characters, such as text/plain",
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
                let amount = number("add", self.add)?.ok_or_else(|| invalid(pointer, "`add` is missing: set it to the amount to add"))?;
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
                change.into_operation(body, pointer, key, ttl, condition)
            }
            OpType::Put | OpType::Create => {
                let condition = match (op_type, condition) {
                    (OpType::Create, Condition::None) => Condition::Absent,
                    (OpType::Create, _) => {
                        return Err(invalid(
                            &format!("{pointer}/if"),
                            "create takes no condition: it always requires the record to be absent",
                        ));
                    }
                    (_, condition) => condition,
                };
                let (value, kind) = self
                    .value(body, pointer)?
                    .ok_or_else(|| invalid(pointer, "`value` or `value_base64` is missing"))?;
                check_collection(kind, self.content_type.as_deref(), &value)
                    .map_err(|failure| failure.pointer(format!("{pointer}/value")))?;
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
                // A quoted string never becomes JSON, nor the reverse. A counter accepts digits in either form.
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

    /// Returns the value and its kind. Unless `kind` is set, a string is text, an array of strings is a list, and anything else is JSON.
    fn value(&self, body: &Bytes, pointer: &str) -> Result<Option<(Bytes, Kind)>, Failure> {
        let declared = self.kind.as_deref().map(|name| {
            Kind::parse(name).ok_or_else(|| invalid(&format!("{pointer}/kind"), "must be string, json, bytes, counter or list"))
        });
        let declared = declared.transpose()?;
        let (value, kind) = match (self.value, &self.value_base64) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err(invalid(pointer, "give `value` or `value_base64`, not both")),
            (None, Some(text)) => {
                let decoded = STANDARD.decode(text);
                let bytes = decoded.map_err(|_| invalid(&format!("{pointer}/value_base64"), "must be base64 (RFC 4648, with padding)"))?;
                (Bytes::from(bytes), declared.unwrap_or(Kind::Bytes))
            }
            (Some(raw), None) => match (raw.get().starts_with('"'), declared) {
                (true, None | Some(Kind::String | Kind::Bytes | Kind::Counter)) => {
                    let text = serde_json::from_str::<String>(raw.get());
                    let text = text.map_err(|_| invalid(&format!("{pointer}/value"), "the string has an unpaired surrogate"))?;
                    (Bytes::from(text), declared.unwrap_or(Kind::String))
                }
                (_, kind) => {
                    let value = body.slice_ref(raw.get().as_bytes());
                    let infer_kind = || {
                        if raw.get().starts_with('[') && kind::check(Kind::List, &value).is_ok() {
                            Kind::List
                        } else {
                            Kind::Json
                        }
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

/// Returns the content of a JSON string, or any other value verbatim.
fn unquote(raw: &RawValue) -> std::borrow::Cow<'_, str> {
    match serde_json::from_str::<std::borrow::Cow<'_, str>>(raw.get()) {
        Ok(text) => text.into_owned().into(),
        Err(_) => raw.get().into(),
    }
}

fn parse_i64(raw: &RawValue, pointer: &str) -> Result<i64, Failure> {
    unquote(raw)
        .parse()
        .map_err(|_| invalid(pointer, "must be a 64-bit integer, optionally quoted"))
}

/// Checks the rules that apply to the keys of all tenants. `pointer` locates the object with the key.
pub(in crate::http) fn check_key(key: &str, pointer: &str) -> Result<(), Failure> {
    if key.is_empty() || key.contains('\0') {
        let detail = format!("{pointer}/key: a key must have at least one character, and no NUL");
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{pointer}/key")));
    }
    // No tenant allows longer keys, and the store cannot look up much longer ones.
    if key.len() > bounds::LONG_KEY_LENGTH_MAX as usize {
        let detail = format!("{pointer}/key: a key must have at most {} bytes", bounds::LONG_KEY_LENGTH_MAX);
        return Err(Failure::new(Code::InvalidKey, detail).pointer(format!("{pointer}/key")));
    }
    Ok(())
}

impl RawListChange<'_> {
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
        change.into_operation(body, "", key, ttl, condition)
    }
}

/// A push or a pop.
struct ListChange<'b> {
    op_type: OpType,
    values: Option<&'b RawValue>,
    count: Option<u32>,
    end: ListEnd,
}

impl ListChange<'_> {
    fn into_operation(self, body: &Bytes, pointer: &str, key: String, ttl: Ttl, condition: Condition) -> Result<Operation, Failure> {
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
                let values = values.ok_or_else(|| invalid(pointer, "`values` is missing: set it to an array of the strings to add"))?;
                let values = body.slice_ref(values.get().as_bytes());
                let max = bounds::LIST_LENGTH_MAX;
                each_element(&values, |_| {})
                    .map_err(|_| invalid(&field("values"), &format!("must be an array of at most {max} strings")))?;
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
                        "pop returns the elements that it removes; `values` is for push",
                    ));
                }
                let count = count.unwrap_or(1);
                if !(1..=Pop::MAX_COUNT).contains(&count) {
                    return Err(invalid(&field("count"), &format!("must be from 1 to {}", Pop::MAX_COUNT)));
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

impl RawAdd<'_> {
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

/// Parses the `ttl` and `expires_at` fields of the object at `pointer`.
fn parse_expiry(ttl: Option<&RawValue>, expires_at: Option<&RawValue>, pointer: &str, now_ms: u64) -> Result<Ttl, Failure> {
    let ttl = ttl.map(unquote);
    let expires_at = expires_at.map(unquote);
    expiry::parse(ttl.as_deref(), expires_at.as_deref(), || now_ms).map_err(|Failure(mut problem)| {
        problem.pointer = problem.pointer.map(|name| format!("{pointer}/{name}"));
        Failure(problem)
    })
}
