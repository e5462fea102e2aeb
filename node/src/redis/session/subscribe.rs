//! The commands that change the subscriptions of a connection.

use std::collections::BTreeSet;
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
use crate::redis::channels::{ENTRY_BYTES, Mailbox, Topic};
use crate::redis::job::Call;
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
        for name in call.arguments() {
            if let Some(this) = &mut self.subscriptions
                && this.topics.insert(topic(call, name))
            {
                this.channels.subscribe(&topic(call, name), &this.mailbox);
                this.bytes += name.len() + ENTRY_BYTES;
            }
            self.confirm(call, Reply::Bulk(name.clone())).await?;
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
            let ((mailbox, deliveries), channels) = (Mailbox::new(), Arc::clone(&self.executor.channels));
            self.subscriptions = Some(Subscriptions {
                channels,
                topics: BTreeSet::new(),
                bytes: 0,
                mailbox,
                deliveries,
                _slot: self.wait_slot()?,
            });
        }
        Ok(())
    }

    pub(super) async fn unsubscribe(&mut self, call: &Call) -> io::Result<()> {
        // The messages that were published before this command come before its reply.
        let mut waiting = self.subscriptions.as_ref().map_or(0, |this| this.deliveries.len());
        while waiting > 0 && self.subscriptions.as_ref().is_some_and(|this| !this.deliveries.is_empty()) {
            let messages = Subscriptions::receive(&mut self.subscriptions).await?;
            waiting = waiting.saturating_sub(messages.len().max(1));
            self.send(&messages).await?;
        }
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
        if names.is_empty() {
            self.confirm(call, Reply::Nil).await?;
        }
        for name in names {
            if let Some(this) = &mut self.subscriptions
                && let Some(topic) = this.topics.take(&topic(call, &name))
            {
                this.channels.unsubscribe(&topic, &this.mailbox);
                this.bytes -= name.len() + ENTRY_BYTES;
            }
            self.confirm(call, Reply::Bulk(name)).await?;
        }
        self.subscriptions.take_if(|this| this.topics.is_empty());
        Ok(())
    }

    fn subscribed(&self) -> usize {
        self.subscriptions.as_ref().map_or(0, |this| this.topics.len())
    }

    async fn confirm(&mut self, call: &Call, name: Reply) -> io::Result<()> {
        tokio::task::consume_budget().await;
        let reply = Reply::Push(vec![
            Reply::bulk(call.command.name.to_ascii_lowercase()),
            name,
            Reply::count(self.subscribed()),
        ]);
        let reply = self
            .port
            .observe(Some(self.principal.claimed_name()), call.command.name, Ok(reply), Duration::ZERO);
        self.send(&[reply]).await
    }
}
