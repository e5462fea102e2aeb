//! Lists of strings that support push and pop at both ends. For a queue, push at one end and pop at the other.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::record::Ack;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::{
    client::Client,
    error::Error,
    operation::End,
    options::{format_millis, with_ack, with_condition, with_timestamp},
    retry::Effect,
};

/// Options for changing a list. The default changes its tail unconditionally.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListOptions {
    /// The end to push to or pop from.
    pub end: End,
    /// The list's new TTL. Zero means no expiry. `None` keeps the expiry, or uses the tenant's default for a new list.
    pub ttl: Option<Duration>,
    /// Change the list only if it has this revision. 0 means only if it is absent.
    pub if_revision: Option<u64>,
    /// The client's time of the write in Unix milliseconds. The write is rejected if the key has a later timestamp.
    pub timestamp: Option<u64>,
    /// The acknowledgement level.
    pub ack: Ack,
}

/// A list after a change.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ChangedList {
    /// The new length.
    pub count: u64,
    /// The list's revision.
    pub revision: u64,
    /// The popped elements, in order of removal.
    #[serde(default)]
    pub values: Vec<String>,
    /// The list's metadata.
    #[serde(default)]
    pub meta: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct ListRequest<'a> {
    op: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<&'a [&'a str]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u32>,
    end: End,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
}

impl Client {
    /// Appends elements to a list in order, creating the list if it does not exist. They are added only once, even if the client retries.
    ///
    /// # Errors
    /// [`Error::Refused`] with `kind-mismatch` if the record is not a list, or `value-too-large` if the list is full.
    pub async fn push(&self, key: &str, values: &[&str]) -> Result<ChangedList, Error> {
        self.push_with(key, values, &ListOptions::default()).await
    }

    /// Like [`Client::push`], with options.
    pub async fn push_with(&self, key: &str, values: &[&str], options: &ListOptions) -> Result<ChangedList, Error> {
        self.change_list(key, "push", Some(values), None, options).await
    }

    /// Removes and returns the last element of a list, or `None` if it is empty. A retry does not remove a second element.
    ///
    /// # Errors
    /// [`Error::Refused`] with `key-not-found` or `kind-mismatch`.
    pub async fn pop(&self, key: &str) -> Result<Option<String>, Error> {
        let changed = self.pop_with(key, 1, &ListOptions::default()).await?;
        Ok(changed.values.into_iter().next())
    }

    /// Removes up to `count` elements (at most 1,000) from a list, one at a time. Fails like [`Client::pop`].
    pub async fn pop_with(&self, key: &str, count: u32, options: &ListOptions) -> Result<ChangedList, Error> {
        self.change_list(key, "pop", None, Some(count), options).await
    }

    async fn change_list(
        &self,
        key: &str,
        op: &'static str,
        values: Option<&[&str]>,
        count: Option<u32>,
        options: &ListOptions,
    ) -> Result<ChangedList, Error> {
        let body = ListRequest {
            op,
            values,
            count,
            end: options.end,
            ttl: options.ttl.map(format_millis),
        };
        let request = with_timestamp(
            with_condition(self.key_request(Method::POST, "lists", key), options.if_revision),
            options.timestamp,
        );
        let response = self.send(Effect::Idempotent, with_ack(request.json(&body), options.ack)).await?;
        Ok(response.json().await?)
    }
}
