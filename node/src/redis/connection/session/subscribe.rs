//! The commands that change the subscriptions of a connection.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_redis::{command::Server, pubsub::TopicKind, reply::Reply};

use super::{
    ReplyMode, Session,
    subscriptions::{Subscriptions, admit},
};
use crate::redis::job::Call;
use crate::redis::outcome::failed;
use crate::redis::pubsub::{
    channels::{MAX_CHANNEL_BYTES, MAX_PATTERN_BYTES, SubscriptionChange},
    topic::Topic,
};

/// Above this size of unsent replies, a connection waits for them before it reads on.
const MAX_UNSENT_BYTES: usize = 1 << 20;
const MAX_SUBSCRIPTIONS: usize = 50_000;

fn topic(call: &Call, name: &Bytes) -> Topic {
    Topic::new(kind(call), name)
}

fn kind(call: &Call) -> TopicKind {
    match call.server() {
        Some(Server::PSubscribe | Server::PUnsubscribe) => TopicKind::Pattern,
        Some(Server::SSubscribe | Server::SUnsubscribe) => TopicKind::Shard,
        _ => TopicKind::Channel,
    }
}

impl Session<'_> {
    pub(super) async fn subscribe(&mut self, call: &Call) -> io::Result<()> {
        if let Err(failure) = self.prepare_subscription(call).await {
            self.reply(call.command.name, failed(failure));
            return Ok(());
        }
        let mut added = Vec::new();
        let mut replies = Vec::new();
        for name in call.arguments() {
            if let Some(this) = &mut self.subscriptions
                && this.insert(&topic(call, name))
            {
                added.push(topic(call, name));
            }
            replies.push(self.confirmation(call, Reply::Bulk(name.clone())));
            tokio::task::consume_budget().await;
        }
        self.change_subscriptions(SubscriptionChange::Add(added), replies).await
    }

    async fn prepare_subscription(&mut self, call: &Call) -> Result<(), Failure> {
        let names = call.arguments();
        let max_bytes = if call.server() == Some(Server::PSubscribe) {
            MAX_PATTERN_BYTES
        } else {
            MAX_CHANNEL_BYTES
        };
        if self.subscribed() + names.len() > MAX_SUBSCRIPTIONS || names.iter().any(|name| name.len() > max_bytes) {
            let detail = format!("a connection may have at most {MAX_SUBSCRIPTIONS} subscriptions, with names of {max_bytes} bytes");
            return Err(Failure::new(Code::InvalidParameter, detail));
        }
        let topics = names.iter().map(|name| topic(call, name)).collect();
        admit(self.app, &self.principal, &topics).await?;
        if self.subscriptions.is_none() {
            self.subscriptions = Some(Subscriptions::new(
                self.app.clone(),
                self.peer.term,
                self.principal.clone(),
                Arc::clone(&self.executor.shared.channels),
                self.wait_slot()?,
            ));
        }
        Ok(())
    }

    pub(super) async fn unsubscribe(&mut self, call: &Call) -> io::Result<()> {
        let mut names = call.arguments().to_vec();
        if names.is_empty()
            && let Some(this) = &self.subscriptions
        {
            names.extend(
                this.topics
                    .iter()
                    .filter(|known| known.kind == kind(call))
                    .map(|known| known.name.clone()),
            );
        }
        let mut removed = Vec::new();
        let mut replies = Vec::from_iter(names.is_empty().then(|| self.confirmation(call, Reply::Nil)));
        // No await, so that a connection that is dropped knows all topics that it has.
        for name in names {
            if let Some(this) = &mut self.subscriptions
                && this.remove(&topic(call, &name))
            {
                removed.push(topic(call, &name));
            }
            replies.push(self.confirmation(call, Reply::Bulk(name)));
        }
        self.change_subscriptions(SubscriptionChange::Remove(removed), replies).await
    }

    /// Ends all subscriptions without a reply, for RESET and QUIT.
    pub(super) async fn end_subscriptions(&mut self) -> io::Result<()> {
        if let Some(this) = &mut self.subscriptions {
            let topics = std::mem::take(&mut this.topics).into_iter().collect();
            this.change(SubscriptionChange::Remove(topics), Vec::new());
        }
        self.send_confirmations().await
    }

    /// Replies to a subscriber's PING without the executor, which may be busy.
    pub(super) async fn pong(&mut self, reply: Reply) -> io::Result<()> {
        let reply = self.port.observe(Some(&self.principal), "PING", Ok(reply), Duration::ZERO);
        if self.reply_mode != ReplyMode::On {
            return Ok(());
        }
        self.change_subscriptions(SubscriptionChange::None, vec![reply]).await
    }

    /// No unit may be pending.
    async fn change_subscriptions(&mut self, change: SubscriptionChange, replies: Vec<Reply>) -> io::Result<()> {
        let Some(this) = &mut self.subscriptions else {
            return self.send(&replies).await;
        };
        this.change(change, replies);
        if this.reply_bytes > MAX_UNSENT_BYTES {
            self.send_confirmations().await?;
        }
        Ok(())
    }

    /// Sends the replies to all changes, and the messages between them.
    pub(super) async fn send_confirmations(&mut self) -> io::Result<()> {
        while self.subscriptions.as_ref().is_some_and(Subscriptions::has_unsent_replies) {
            Box::pin(self.send_mail()).await?;
        }
        Ok(())
    }

    /// Sends the messages up to the next reply of the executor.
    pub(super) async fn send_earlier_messages(&mut self) -> io::Result<()> {
        while self.subscriptions.as_mut().is_some_and(|this| !this.take_reply_mark()) {
            self.send_mail().await?;
        }
        Ok(())
    }

    async fn send_mail(&mut self) -> io::Result<()> {
        let frames = self.wire.output.during(Subscriptions::receive(&mut self.subscriptions)).await??;
        self.send(&frames).await
    }

    pub(super) fn subscribed(&self) -> usize {
        self.subscriptions.as_ref().map_or(0, |this| this.topics.len())
    }

    fn confirmation(&self, call: &Call, name: Reply) -> Reply {
        let sharded = self.subscriptions.as_ref().map_or(0, |this| this.count(TopicKind::Shard));
        let count = if kind(call) == TopicKind::Shard {
            sharded
        } else {
            self.subscribed() - sharded
        };
        let reply = Reply::Push(vec![Reply::bulk(call.command.name.to_ascii_lowercase()), name, Reply::count(count)]);
        self.port
            .observe(Some(&self.principal), call.command.name, Ok(reply), Duration::ZERO)
    }
}
