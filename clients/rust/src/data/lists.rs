//! Lists: strings in an order, to which elements are added and from which they are taken at both ends. A queue is a list that is pushed to at
//! one end and popped at the other.

use std::{collections::BTreeMap, time::Duration};

use kvfleet_api::record::Ack;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::{
    client::{Client, Effect},
    error::Error,
    operation::End,
    records::{format_millis, with_ack, with_condition, with_timestamp},
};

/// How a list is changed; the default changes its tail, whatever is there.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListOptions {
    /// At which end.
    pub end: End,
    /// How long the list lives from now on; none = as before, and for a new one the tenant's default. Zero = no expiry.
    pub ttl: Option<Duration>,
    /// Change it only if it has this revision; 0 = only if it is absent.
    pub if_revision: Option<u64>,
    /// When it happened, Unix milliseconds: refused if something later is there.
    pub timestamp: Option<u64>,
    /// When it is acknowledged.
    pub ack: Ack,
}

/// A list after a change.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ChangedList {
    /// How many elements it has now.
    pub count: u64,
    /// Its revision.
    pub revision: u64,
    /// What was taken off, in this order.
    #[serde(default)]
    pub values: Vec<String>,
    /// Names and values of its metadata.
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
    /// Adds elements to the tail of a list, one after the other, and makes the list where there is none. They are added once, also by a client
    /// that repeats its calls.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `kind-mismatch` where there is another record, `value-too-large` when the list is full.
    pub async fn push(&self, key: &str, values: &[&str]) -> Result<ChangedList, Error> {
        self.push_with(key, values, &ListOptions::default()).await
    }

    /// The same as the options say.
    ///
    /// # Errors
    /// As [`Client::push`].
    pub async fn push_with(&self, key: &str, values: &[&str], options: &ListOptions) -> Result<ChangedList, Error> {
        self.change_list(key, "push", Some(values), None, options).await
    }

    /// Takes the last element off a list; none when it is empty. A client that repeats its calls takes no second one.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's problem: `key-not-found`, `kind-mismatch`.
    pub async fn pop(&self, key: &str) -> Result<Option<String>, Error> {
        let changed = self.pop_with(key, 1, &ListOptions::default()).await?;
        Ok(changed.values.into_iter().next())
    }

    /// Takes up to so many elements off a list, at most 1,000, one after the other.
    ///
    /// # Errors
    /// As [`Client::pop`].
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
