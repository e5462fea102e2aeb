//! The subscriptions of one tenant, and the messages on their way to subscribers. Nothing is stored.
//!
//! A round chooses the recipients of a message before its commit. From then until the round ends, changes to subscriptions are deferred.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use kvfleet_redis::reply::Reply;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::{limits::fair_share::Share, locked::Locked};

/// A subscriber with more unread messages is disconnected.
pub(super) const MAX_UNREAD_BYTES: usize = 8 << 20;
/// Approximate memory of a message or a subscription without its contents.
pub(super) const ENTRY_BYTES: usize = 256;
pub(super) const MAX_CHANNEL_BYTES: usize = 8 << 10;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Topic {
    Channel(Bytes),
    Pattern(Bytes),
}

pub(super) enum SubscriptionChange {
    None,
    Add(Vec<Topic>),
    Remove(Vec<Topic>),
}

/// An item of a subscriber's queue. The queue has the order in which the commands have run.
pub(super) enum Mail {
    Message(Delivery),
    /// The position of the subscriber's next reply from the executor.
    Reply,
    /// The position of its next [`SubscriptionChange`].
    Changed,
}

pub(super) struct Message {
    pub(super) channel: Bytes,
    pub(super) payload: Bytes,
    /// Includes [`ENTRY_BYTES`] for each recipient that has not taken the message.
    pub(super) memory: Locked<Share>,
}

pub(super) struct Delivery {
    topic: Topic,
    message: Arc<Message>,
    _unread: OwnedSemaphorePermit,
}

/// The sending side of a subscriber's queue.
pub(super) struct Mailbox {
    queue: mpsc::UnboundedSender<Mail>,
    /// Bounds the messages in the queue. Closed once a message has been dropped.
    space: Arc<Semaphore>,
}

type Subscribers = HashMap<Bytes, Vec<Arc<Mailbox>>>;

/// A round that has chosen recipients.
#[derive(Default)]
struct Publishing {
    /// `None` while the round runs.
    written_keys: Option<HashSet<String>>,
    /// Each connection accounts for its own.
    deferred: Vec<(SubscriptionChange, Arc<Mailbox>)>,
}

#[derive(Default)]
pub(super) struct Channels {
    publishing: Locked<Option<Publishing>>,
    channels: Locked<Arc<Subscribers>>,
    /// Copied on write, so that patterns are matched without the lock.
    patterns: Locked<Arc<Subscribers>>,
}

impl Topic {
    pub(super) fn name(&self) -> &Bytes {
        let (Topic::Channel(name) | Topic::Pattern(name)) = self;
        name
    }
}

impl Delivery {
    pub(super) fn into_reply(self) -> Reply {
        let mut items = match &self.topic {
            Topic::Channel(_) => vec![Reply::bulk("message")],
            Topic::Pattern(pattern) => vec![Reply::bulk("pmessage"), Reply::Bulk(pattern.clone())],
        };
        items.extend([&self.message.channel, &self.message.payload].map(|part| Reply::Bulk(part.clone())));
        Reply::Push(items)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let mut memory = self.message.memory.lock();
        let rest = memory.amount().saturating_sub(ENTRY_BYTES as u64);
        memory.shrink(rest);
    }
}

impl Mailbox {
    pub(super) fn new() -> (Arc<Self>, mpsc::UnboundedReceiver<Mail>) {
        let (queue, deliveries) = mpsc::unbounded_channel();
        let space = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        (Arc::new(Mailbox { queue, space }), deliveries)
    }

    pub(super) fn deliver(&self, topic: Topic, message: Arc<Message>) {
        let bytes = (message.payload.len() + message.channel.len() + ENTRY_BYTES).min(MAX_UNREAD_BYTES);
        let Ok(_unread) = Arc::clone(&self.space).try_acquire_many_owned(bytes as u32) else {
            return self.disconnect();
        };
        self.send(Mail::Message(Delivery { topic, message, _unread }));
    }

    /// Ends the connection of a subscriber that has missed a message.
    pub(super) fn disconnect(&self) {
        if !self.space.is_closed() {
            self.space.close();
            // Wakes the connection.
            self.mark_reply();
        }
    }

    pub(super) fn mark_reply(&self) {
        self.send(Mail::Reply);
    }

    fn send(&self, mail: Mail) {
        // The subscriber may have disconnected.
        let _ = self.queue.send(mail);
    }

    pub(super) fn has_missed_message(&self) -> bool {
        self.space.is_closed()
    }
}

impl Channels {
    /// Applies the change now or at the end of the round, and marks its position in the mailbox.
    pub(super) fn change(&self, change: SubscriptionChange, mailbox: &Arc<Mailbox>) {
        match &mut *self.publishing.lock() {
            Some(publishing) => publishing.deferred.push((change, Arc::clone(mailbox))),
            None => self.apply(change, mailbox),
        }
    }

    pub(super) fn begin_commit<'a>(&self, written_keys: impl Iterator<Item = &'a str>) {
        if let Some(publishing) = &mut *self.publishing.lock() {
            publishing.written_keys = Some(written_keys.map(str::to_owned).collect());
        }
    }

    pub(super) fn end_round(&self) {
        let mut publishing = self.publishing.lock();
        for (change, mailbox) in publishing.take().into_iter().flat_map(|ended| ended.deferred) {
            self.apply(change, &mailbox);
        }
    }

    /// Whether a round that publishes may write the key. Celery sends SUBSCRIBE and then GET on another connection without waiting for the
    /// confirmation, so a GET that overtook that round would miss both the value and its message.
    pub(super) fn is_announced(&self, key: &str) -> bool {
        let may_write = |publishing: &Publishing| publishing.written_keys.as_ref().is_none_or(|keys| keys.contains(key));
        self.publishing.lock().as_ref().is_some_and(may_write)
    }

    fn apply(&self, change: SubscriptionChange, mailbox: &Arc<Mailbox>) {
        match change {
            SubscriptionChange::None => {}
            SubscriptionChange::Add(topics) => {
                for topic in topics {
                    // A connection that ends closes its queue before it unsubscribes.
                    self.edit(&topic, |all| all.extend((!mailbox.queue.is_closed()).then(|| Arc::clone(mailbox))));
                }
            }
            SubscriptionChange::Remove(topics) => topics.iter().for_each(|topic| self.unsubscribe(topic, mailbox)),
        }
        mailbox.send(Mail::Changed);
    }

    pub(super) fn unsubscribe(&self, topic: &Topic, mailbox: &Arc<Mailbox>) {
        self.edit(topic, |mailboxes| mailboxes.retain(|other| !Arc::ptr_eq(other, mailbox)));
    }

    fn edit(&self, topic: &Topic, edit: impl FnOnce(&mut Vec<Arc<Mailbox>>)) {
        let mut guard = match topic {
            Topic::Channel(_) => self.channels.lock(),
            Topic::Pattern(_) => self.patterns.lock(),
        };
        let subscribers = Arc::make_mut(&mut guard);
        let mailboxes = subscribers.entry(topic.name().clone()).or_default();
        edit(mailboxes);
        if mailboxes.is_empty() {
            subscribers.remove(topic.name());
            subscribers.shrink_to(4 * subscribers.len());
        }
    }

    /// Returns the subscribers of a channel, and of the patterns for which `matches` is true. They stay until [`Channels::end_round`].
    pub(super) fn recipients<E>(
        &self,
        channel: &Bytes,
        mut matches: impl FnMut(&[u8]) -> Result<bool, E>,
    ) -> Result<Vec<(Topic, Arc<Mailbox>)>, E> {
        self.publishing.lock().get_or_insert_default().written_keys = None;
        let direct = self.channels.lock().get(channel).cloned().unwrap_or_default();
        let mut recipients: Vec<_> = direct
            .into_iter()
            .map(|mailbox| (Topic::Channel(channel.clone()), mailbox))
            .collect();
        let patterns = Arc::clone(&self.patterns.lock());
        for (pattern, mailboxes) in patterns.iter() {
            if matches(pattern)? {
                recipients.extend(
                    mailboxes
                        .iter()
                        .map(|mailbox| (Topic::Pattern(pattern.clone()), Arc::clone(mailbox))),
                );
            }
        }
        Ok(recipients)
    }
}
