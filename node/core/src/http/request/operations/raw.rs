//! Deserializes the operations in a JSON body as the client sent them, without validation.

use std::{borrow::Cow, collections::BTreeMap, fmt, marker::PhantomData};

use kvfleet_api::tenant::bounds;
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{
    app::batch_too_large,
    http::request::{boolean, metadata::string_map},
    limits::scheduler,
    protocol::{json::Object, problem::Failure},
    state::ListEnd,
};

/// An operation as sent by the client.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawOperation<'b> {
    pub(super) op: Option<OpType>,
    #[serde(borrow)]
    pub(super) key: Cow<'b, str>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) value: Option<&'b RawValue>,
    pub(super) value_base64: Option<String>,
    pub(super) kind: Option<Cow<'b, str>>,
    pub(super) content_type: Option<String>,
    #[serde(default, deserialize_with = "string_map")]
    pub(super) meta: Option<BTreeMap<String, String>>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) expires_at: Option<&'b RawValue>,
    pub(super) r#if: Option<Object<RawCondition>>,
    /// For `add`: the amount, and the bounds that the result must stay within. Integers, optionally quoted.
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) add: Option<&'b RawValue>,
    #[serde(borrow)]
    pub(super) min: Option<&'b RawValue>,
    #[serde(borrow)]
    pub(super) max: Option<&'b RawValue>,
    /// For `push`: an array of strings.
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) values: Option<&'b RawValue>,
    /// For `pop`: the number of elements.
    pub(super) count: Option<u32>,
    /// For `push` and `pop`: the end of the list.
    pub(super) end: Option<ListEnd>,
    /// The client's time of the write.
    #[serde(borrow)]
    pub(super) timestamp: Option<&'b RawValue>,
}

/// A list in a batch. Items beyond the hard limit of any request are counted but not kept.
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
                    scheduler::checkpoint();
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
    /// Returns the items, or fails if there are more than `max`.
    pub(in crate::http) fn into_vec(self, max: u64) -> Result<Vec<T>, Failure> {
        if self.excess == 0 && self.items.len() as u64 <= max {
            Ok(self.items)
        } else {
            Err(batch_too_large("operations", max))
        }
    }
}

/// The `op` field of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::http) enum OpType {
    /// Creates or replaces a record.
    Put,
    /// Creates a record that must not exist.
    Create,
    /// Changes a record that must exist.
    Update,
    /// Deletes a record.
    Delete,
    /// Adds to a counter.
    Add,
    /// Adds elements to a list.
    Push,
    /// Removes elements from a list.
    Pop,
}

/// The condition of an operation. Exactly one field must be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawCondition {
    pub(super) revision: Option<u64>,
    pub(super) create_revision: Option<u64>,
    #[serde(default, deserialize_with = "boolean::optional")]
    pub(super) exists: Option<bool>,
}

/// A condition on any record.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawCheck {
    pub(super) key: String,
    pub(super) revision: Option<u64>,
    pub(super) create_revision: Option<u64>,
    #[serde(default, deserialize_with = "boolean::optional")]
    pub(super) exists: Option<bool>,
}

/// Deserializes a present field as `Some`, even if it is `null`.
pub(in crate::http) fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

/// The body of `POST /lists/{key}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawListChange<'b> {
    pub(super) op: OpType,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) values: Option<&'b RawValue>,
    pub(super) count: Option<u32>,
    pub(super) end: Option<ListEnd>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) expires_at: Option<&'b RawValue>,
}

/// The body of `POST /counters/{key}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct RawAdd<'b> {
    #[serde(borrow)]
    pub(super) add: &'b RawValue,
    #[serde(borrow)]
    pub(super) min: Option<&'b RawValue>,
    #[serde(borrow)]
    pub(super) max: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) ttl: Option<&'b RawValue>,
    #[serde(borrow, default, deserialize_with = "present")]
    pub(super) expires_at: Option<&'b RawValue>,
}
