//! The subscriptions of one connection. A channel is authorised like a key, and a pattern like the prefix before its first wildcard.
//!
//! A change takes effect when it arrives, and the connection goes on reading. Its replies wait until a quorum has confirmed the leader.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::Arc,
};

use futures::{FutureExt, future::BoxFuture};
use kvfleet_api::Code;
use kvfleet_node_core::{
    app::{Action, App, Keys, Principal, SELF_ALIAS, UNTRACKED_BYTES, Verb},
    limits::fair_share::Share,
    protocol::problem::Failure,
};
use kvfleet_redis::{pubsub::TopicKind, reply::Reply};
use tokio::sync::mpsc;

use crate::redis::pubsub::{
    channels::{Channels, ENTRY_BYTES, MAX_UNREAD_BYTES, Mail, Mailbox, SubscriptionChange},
    topic::Topic,
};

pub(super) struct Subscriptions {
    app: App,
    /// The term in which this member led when it accepted the connection.
    term: u64,
    channels: Arc<Channels>,
    pub(super) topics: BTreeSet<Topic>,
    counts: BTreeMap<TopicKind, usize>,
    topic_bytes: usize,
    pub(super) mailbox: Arc<Mailbox>,
    mail: mpsc::UnboundedReceiver<Mail>,
    /// The next item of `mail`, which could not be handled yet.
    next: Option<Mail>,
    /// The unsent replies to each change.
    replies: VecDeque<Vec<Reply>>,
    pub(super) reply_bytes: usize,
    /// The number of `replies` that a barrier has confirmed.
    confirmed: usize,
    /// Resolves to the next value of `confirmed`, or to `None` if this member may not lead any more.
    barrier: Option<BoxFuture<'static, Option<usize>>>,
    _slot: Share,
}

/// Estimates the memory of a change and its replies.
fn size(replies: &[Reply]) -> usize {
    replies.iter().map(|reply| reply.size() + ENTRY_BYTES).sum()
}

impl Subscriptions {
    pub(super) fn new(app: App, term: u64, principal: Principal, channels: Arc<Channels>, slot: Share) -> Self {
        let (mailbox, mail) = Mailbox::new(principal);
        Subscriptions {
            app,
            term,
            channels,
            topics: BTreeSet::new(),
            counts: BTreeMap::new(),
            topic_bytes: 0,
            mailbox,
            mail,
            next: None,
            replies: VecDeque::new(),
            reply_bytes: 0,
            confirmed: 0,
            barrier: None,
            _slot: slot,
        }
    }

    /// Returns whether the topic is new.
    pub(super) fn insert(&mut self, topic: &Topic) -> bool {
        let is_new = self.topics.insert(topic.clone());
        if is_new {
            self.topic_bytes += topic.name.len() + ENTRY_BYTES;
            *self.counts.entry(topic.kind).or_default() += 1;
        }
        is_new
    }

    /// Returns whether the connection had the topic.
    pub(super) fn remove(&mut self, topic: &Topic) -> bool {
        let existed = self.topics.remove(topic);
        if existed {
            self.topic_bytes -= topic.name.len() + ENTRY_BYTES;
            *self.counts.entry(topic.kind).or_default() -= 1;
        }
        existed
    }

    pub(super) fn count(&self, kind: TopicKind) -> usize {
        self.counts.get(&kind).copied().unwrap_or(0)
    }

    pub(super) fn bytes(&self) -> usize {
        self.topic_bytes + self.reply_bytes
    }

    pub(super) fn has_unsent_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    /// Starts a change that `topics` already shows. [`Subscriptions::receive`] returns its replies.
    pub(super) fn change(&mut self, change: SubscriptionChange, replies: Vec<Reply>) {
        self.reply_bytes += size(&replies);
        self.replies.push_back(replies);
        self.channels.change(change, &self.mailbox);
    }

    /// Returns whether a reply of the executor is next, and moves past its position.
    pub(super) fn take_reply_mark(&mut self) -> bool {
        self.next.take_if(|mail| matches!(mail, Mail::Reply)).is_some()
    }

    /// Waits for the next messages and replies to changes, up to a reply of the executor. Ends `subscriptions` after the last has been
    /// removed. Fails if a message was dropped or the leader is not confirmed. Cancel-safe.
    pub(super) async fn receive(subscriptions: &mut Option<Self>) -> io::Result<Vec<Reply>> {
        let Some(this) = subscriptions.as_mut().filter(|this| !matches!(this.next, Some(Mail::Reply))) else {
            return std::future::pending().await;
        };
        if this.next.is_none() {
            this.next = this.mail.recv().await;
        }
        if matches!(this.next, Some(Mail::Changed)) && this.confirmed == 0 {
            this.confirm_leader().await?;
        }
        this.check_missed_result().await?;
        let frames = this.take_frames();
        if this.mailbox.has_missed_message() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        subscriptions.take_if(|this| this.topics.is_empty() && this.replies.is_empty());
        Ok(frames)
    }

    fn take_frames(&mut self) -> Vec<Reply> {
        let mut frames = Vec::new();
        let mut bytes = 0;
        while (bytes as u64) < UNTRACKED_BYTES / 2 {
            match self.next.take().or_else(|| self.mail.try_recv().ok()) {
                Some(Mail::Message(delivery)) => {
                    let message = delivery.into_reply();
                    bytes += message.size();
                    frames.push(message);
                }
                Some(Mail::Events) => {
                    if let Some(message) = self.mailbox.next_event() {
                        bytes += message.size();
                        frames.push(message);
                        self.next = Some(Mail::Events);
                    }
                }
                Some(Mail::Changed) if self.confirmed > 0 => {
                    let replies = self.replies.pop_front().unwrap_or_default();
                    self.confirmed -= 1;
                    self.reply_bytes -= size(&replies);
                    bytes += size(&replies);
                    frames.extend(replies);
                }
                other => {
                    self.next = other;
                    break;
                }
            }
        }
        frames
    }

    /// If a missed result is next, replaces it with its message or drops it. Cancel-safe.
    async fn check_missed_result(&mut self) -> io::Result<()> {
        let Some(Mail::Missed(_, result)) = &self.next else { return Ok(()) };
        let tenant = self.mailbox.principal.lock().claimed_id();
        // After a failure, Celery connects again and reads the result's key.
        let is_stored = result
            .is_stored(&self.app, tenant)
            .await
            .map_err(|_| io::ErrorKind::ConnectionAborted)?;
        self.next = match self.next.take() {
            Some(Mail::Missed(delivery, _)) if is_stored => Some(Mail::Message(delivery)),
            _ => None,
        };
        Ok(())
    }

    /// A deposed leader would confirm a subscription that gets no messages.
    async fn confirm_leader(&mut self) -> io::Result<()> {
        let app = self.app.clone();
        let term = self.term;
        let count = self.replies.len();
        let confirm = async move {
            app.read_barrier(app.deadline(None).ok()?).await.ok()?;
            (app.leader().own_term() == Some(term)).then_some(count)
        };
        let confirmed = self.barrier.get_or_insert_with(|| confirm.boxed()).await;
        self.barrier = None;
        self.confirmed = confirmed.ok_or(io::ErrorKind::ConnectionAborted)?;
        Ok(())
    }

    /// Fails if the subscriber has lost a message or the access to a channel.
    pub(super) async fn check(&mut self, principal: &Principal) -> Result<(), Failure> {
        if self.mailbox.has_missed_message() {
            return Err(Failure::new(
                Code::RequestTooLarge,
                format!(
                    "a message was dropped: more than {MAX_UNREAD_BYTES} bytes are unread, the tenant has no free memory, or its write \
                     has an unknown outcome"
                ),
            ));
        }
        admit(&self.app, principal, &self.topics).await
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.mail.close();
        self.topics.iter().for_each(|topic| self.channels.unsubscribe(topic, &self.mailbox));
    }
}

pub(super) async fn admit(app: &App, principal: &Principal, topics: &BTreeSet<Topic>) -> Result<(), Failure> {
    for topic in topics {
        let prefix = topic.key_prefix();
        let watched_key = topic.watched_key();
        let deadline = app.deadline(None)?;
        let mut action = Action::new(SELF_ALIAS, Verb::Get, Keys::One(&prefix), 0);
        if (topic.is_for_events() || topic.is_for_invalidations()) && !app.allows(principal, action, deadline).await {
            action.keys = watched_key.as_deref().map_or(Keys::InBody, Keys::One);
        }
        app.admit_part(principal, action, deadline).await?;
        tokio::task::consume_budget().await;
    }
    Ok(())
}
