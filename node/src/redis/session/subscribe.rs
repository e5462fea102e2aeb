//! The commands that change the subscriptions of a connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_redis::command::Server;
use kvfleet_redis::reply::Reply;

use super::Session;
use super::subscriptions::{Subscriptions, admit};
use crate::protocol::problem::Failure;
use crate::redis::channels::{ENTRY_BYTES, SubscriptionChange, Topic};
use crate::redis::job::{Call, Unit};
use crate::redis::outcome::failed;

/// Matching a pattern cannot be interrupted.
const MAX_PATTERN_BYTES: usize = 4 << 10;
const MAX_SUBSCRIPTIONS: usize = 50_000;

fn topic(call: &Call, name: &Bytes) -> Topic {
    match call.server() {
        Some(Server::PSubscribe | Server::PUnsubscribe) => Topic::Pattern(name.clone()),
        _ => Topic::Channel(name.clone()),
    }
}

impl Session<'_> {
    pub(super) async fn subscribe(&mut self, call: &Call) -> io::Result<()> {
        if let Err(failure) = self.prepare_subscription(call).await {
            self.reply(call.command.name, failed(failure));
            return Ok(());
        }
        let mut added = Vec::new();
        let mut counts = Vec::new();
        for name in call.arguments() {
            if let Some(this) = &mut self.subscriptions
                && this.topics.insert(topic(call, name))
            {
                added.push(topic(call, name));
                this.bytes += name.len() + ENTRY_BYTES;
            }
            counts.push(self.subscribed());
            tokio::task::consume_budget().await;
        }
        self.change_subscriptions(SubscriptionChange::Add(added)).await?;
        for (name, count) in call.arguments().iter().zip(counts) {
            self.confirm(call, Reply::Bulk(name.clone()), count).await?;
        }
        Ok(())
    }

    async fn prepare_subscription(&mut self, call: &Call) -> Result<(), Failure> {
        let names = call.arguments();
        if self.subscribed() + names.len() > MAX_SUBSCRIPTIONS || names.iter().any(|name| name.len() > MAX_PATTERN_BYTES) {
            let detail =
                format!("a connection may have at most {MAX_SUBSCRIPTIONS} subscriptions, with names of {MAX_PATTERN_BYTES} bytes");
            return Err(Failure::new(Code::InvalidParameter, detail));
        }
        let topics = names.iter().map(|name| topic(call, name)).collect();
        admit(self.app, &self.principal, &topics).await?;
        if self.subscriptions.is_none() {
            self.subscriptions = Some(Subscriptions::new(Arc::clone(&self.executor.shared.channels), self.wait_slot()?));
        }
        Ok(())
    }

    pub(super) async fn unsubscribe(&mut self, call: &Call) -> io::Result<()> {
        let mut names = call.arguments().to_vec();
        if let Some(this) = self.subscriptions.as_ref().filter(|_| names.is_empty()) {
            names.extend(
                this.topics
                    .iter()
                    .filter(|known| **known == topic(call, known.name()))
                    .map(Topic::name)
                    .cloned(),
            );
        }
        let topics = names.iter().map(|name| topic(call, name));
        let known = topics.filter(|topic| self.subscriptions.as_ref().is_some_and(|this| this.topics.contains(topic)));
        self.change_subscriptions(SubscriptionChange::Remove(known.collect())).await?;
        if names.is_empty() {
            self.confirm(call, Reply::Nil, self.subscribed()).await?;
        }
        for name in names {
            if let Some(this) = &mut self.subscriptions
                && this.topics.remove(&topic(call, &name))
            {
                this.bytes -= name.len() + ENTRY_BYTES;
            }
            self.confirm(call, Reply::Bulk(name), self.subscribed()).await?;
        }
        self.subscriptions.take_if(|this| this.topics.is_empty());
        Ok(())
    }

    /// Ends all subscriptions without a confirmation, for RESET and QUIT.
    pub(super) async fn end_subscriptions(&mut self) -> io::Result<()> {
        let topics = self.subscriptions.iter().flat_map(|this| &this.topics).cloned().collect();
        self.change_subscriptions(SubscriptionChange::Remove(topics)).await?;
        self.subscriptions = None;
        Ok(())
    }

    /// Has the executor apply the change, and sends the messages that precede it. No other unit may be pending.
    async fn change_subscriptions(&mut self, change: SubscriptionChange) -> io::Result<()> {
        if self.subscriptions.is_none() {
            return Ok(());
        }
        self.pending.push_back(Unit::Confirm("SUBSCRIBE", Reply::OK));
        if self.submit(Some(change)).await?.finished.is_empty() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        self.send_earlier_messages().await
    }

    /// Sends the messages up to the next mark of a reply.
    pub(super) async fn send_earlier_messages(&mut self) -> io::Result<()> {
        while self
            .subscriptions
            .as_mut()
            .is_some_and(|this| !std::mem::take(&mut this.is_reply_due))
        {
            let messages = Subscriptions::receive(&mut self.subscriptions).await?;
            self.send(&messages).await?;
        }
        Ok(())
    }

    fn subscribed(&self) -> usize {
        self.subscriptions.as_ref().map_or(0, |this| this.topics.len())
    }

    async fn confirm(&mut self, call: &Call, name: Reply, count: usize) -> io::Result<()> {
        tokio::task::consume_budget().await;
        let reply = Reply::Push(vec![Reply::bulk(call.command.name.to_ascii_lowercase()), name, Reply::count(count)]);
        let reply = self
            .port
            .observe(Some(self.principal.claimed_name()), call.command.name, Ok(reply), Duration::ZERO);
        self.send(&[reply]).await
    }
}
