//! The subscriptions of one tenant, and the messages on their way to subscribers. Nothing is stored on disk.
//!
//! A round chooses the recipients of a message before its commit. From then until the round ends, changes to subscriptions are deferred.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Instant,
};

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_node_core::app::{self, Action, Keys, Principal, SELF_ALIAS, Verb};
use kvfleet_node_state::state::View;
use kvfleet_redis::{pubsub::TopicKind, reply::Reply};
use kvfleet_sync::locked::Locked;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{
    event::UnreadEvents,
    message::Message,
    task_results::{TaskResult, TaskResults},
    topic::Topic,
};

/// A subscriber with more unread messages is disconnected.
pub(crate) const MAX_UNREAD_BYTES: usize = 16 << 20;
/// A larger message counts as this size, so that it leaves space for the next one. The tenant's memory covers its real size.
const MAX_COUNTED_BYTES: usize = MAX_UNREAD_BYTES / 2;
/// Approximate memory of a message or a subscription without its contents.
pub(crate) const ENTRY_BYTES: usize = 256;
pub(crate) const MAX_CHANNEL_BYTES: usize = 8 << 10;
/// Matching a pattern cannot be interrupted.
pub(crate) const MAX_PATTERN_BYTES: usize = 4 << 10;

pub(crate) enum SubscriptionChange {
    None,
    Add(Vec<Topic>),
    Remove(Vec<Topic>),
}

/// An item of a subscriber's queue. The queue has the order in which the commands have run.
pub(crate) enum Mail {
    Message(Delivery),
    /// A message from before the subscription. It is sent only if its result is still stored.
    Missed(Delivery, Box<TaskResult>),
    /// The position of the next batch of [`Mailbox::next_event`].
    Events,
    /// The position of the subscriber's next reply from the executor.
    Reply,
    /// The position of its next [`SubscriptionChange`].
    Changed,
}

pub(crate) struct Delivery {
    topic: Topic,
    message: Arc<Message>,
    _unread: OwnedSemaphorePermit,
}

/// The sending side of a subscriber's queue.
pub(crate) struct Mailbox {
    queue: mpsc::UnboundedSender<Mail>,
    /// Bounds the messages in the queue. Closed once a message has been dropped.
    space: Arc<Semaphore>,
    /// Outside the queue, so that their memory can be freed while the connection is stuck.
    events: Locked<VecDeque<UnreadEvents>>,
    pub(crate) principal: Locked<Principal>,
}

pub(crate) type Subscribers = HashMap<Bytes, Vec<Arc<Mailbox>>>;

/// The keys that the current round writes, if it publishes.
pub(crate) type AnnouncedKeys = Option<Arc<HashSet<String>>>;

/// A round that has chosen recipients.
#[derive(Default)]
struct Publishing {
    /// `None` while the round runs.
    written_keys: Option<Arc<HashSet<String>>>,
    /// Each connection accounts for its own.
    deferred: Vec<(SubscriptionChange, Arc<Mailbox>)>,
}

#[derive(Default)]
pub(crate) struct Channels {
    publishing: Locked<Option<Publishing>>,
    channels: Locked<Arc<Subscribers>>,
    /// Copied on write, so that patterns are matched without the lock.
    patterns: Locked<Arc<Subscribers>>,
    shard_channels: Locked<Arc<Subscribers>>,
    /// The number of topics that may get keyspace notifications.
    event_topics: AtomicUsize,
    pub(crate) task_results: Locked<TaskResults>,
}

impl Message {
    fn try_add_recipient(&self) -> bool {
        let mut memory = self.memory.lock();
        let amount = memory.amount() + ENTRY_BYTES as u64;
        memory.try_grow(amount)
    }

    pub(crate) fn deliver(self: Arc<Self>, recipients: Vec<(Topic, Arc<Mailbox>)>) {
        for (topic, mailbox) in recipients {
            mailbox.deliver(topic, Arc::clone(&self));
        }
    }
}

impl Delivery {
    pub(crate) fn into_reply(self) -> Reply {
        let mut items = match self.topic.kind {
            TopicKind::Channel => vec![Reply::bulk("message")],
            TopicKind::Shard => vec![Reply::bulk("smessage")],
            TopicKind::Pattern => vec![Reply::bulk("pmessage"), Reply::Bulk(self.topic.name.clone())],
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
    pub(crate) fn new(principal: Principal) -> (Arc<Self>, mpsc::UnboundedReceiver<Mail>) {
        let (queue, deliveries) = mpsc::unbounded_channel();
        let space = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        let mailbox = Mailbox {
            queue,
            space,
            events: Locked::default(),
            principal: Locked::new(principal),
        };
        (Arc::new(mailbox), deliveries)
    }

    pub(crate) fn deliver(&self, topic: Topic, message: Arc<Message>) {
        self.deliver_as(topic, message, Mail::Message);
    }

    fn deliver_as(&self, topic: Topic, message: Arc<Message>, mail: impl FnOnce(Delivery) -> Mail) {
        let bytes = (message.payload.len() + message.channel.len() + ENTRY_BYTES).min(MAX_COUNTED_BYTES);
        let Ok(_unread) = Arc::clone(&self.space).try_acquire_many_owned(bytes as u32) else {
            return self.disconnect();
        };
        self.send(mail(Delivery { topic, message, _unread }));
    }

    pub(crate) fn deliver_events(&self, events: UnreadEvents) {
        if !self.has_missed_message() {
            self.events.lock().push_back(events);
            self.send(Mail::Events);
        }
    }

    /// Returns `None` at the end of each batch.
    pub(crate) fn next_event(&self) -> Option<Reply> {
        let mut events = self.events.lock();
        let message = events.front_mut()?.pop();
        if message.is_none() {
            events.pop_front();
            let capacity = 4 * events.len();
            events.shrink_to(capacity);
        }
        message
    }

    pub(crate) fn oldest_unread_event(&self) -> Option<Instant> {
        self.events.lock().front().map(|unread| unread.batch.sent_at)
    }

    /// Whether the subscriber may read the keys. Disconnects it if its credential is no longer accepted. May block.
    pub(crate) fn may_read(&self, view: &View, keys: Keys<'_>) -> bool {
        let principal = self.principal.lock().clone();
        let admission = app::admit_blocking(view, &principal, &Action::new(SELF_ALIAS, Verb::Get, keys, 0));
        if admission.as_ref().is_err_and(|denial| denial.0.code != Code::ScopeMissing) {
            self.disconnect();
        }
        admission.is_ok()
    }

    /// Ends the connection of a subscriber that has missed a message.
    pub(crate) fn disconnect(&self) {
        if !self.space.is_closed() {
            self.space.close();
            self.events.lock().clear();
            // Wakes the connection.
            self.mark_reply();
        }
    }

    pub(crate) fn mark_reply(&self) {
        self.send(Mail::Reply);
    }

    fn send(&self, mail: Mail) {
        // The subscriber may have disconnected.
        let _ = self.queue.send(mail);
    }

    pub(crate) fn has_missed_message(&self) -> bool {
        self.space.is_closed()
    }
}

impl Channels {
    /// Applies the change now or at the end of the round, and marks its position in the mailbox.
    pub(crate) fn change(&self, change: SubscriptionChange, mailbox: &Arc<Mailbox>) {
        match &mut *self.publishing.lock() {
            Some(publishing) => publishing.deferred.push((change, Arc::clone(mailbox))),
            None => self.apply(change, mailbox),
        }
    }

    pub(crate) fn begin_commit<'a>(&self, written_keys: impl Iterator<Item = &'a str>) {
        if let Some(publishing) = &mut *self.publishing.lock() {
            publishing.written_keys = Some(Arc::new(written_keys.map(str::to_owned).collect()));
        }
    }

    pub(crate) fn end_round(&self) {
        let mut publishing = self.publishing.lock();
        for (change, mailbox) in publishing.take().into_iter().flat_map(|ended| ended.deferred) {
            self.apply(change, &mailbox);
        }
    }

    /// Returns `None` while a round that publishes may still write any key. Celery sends SUBSCRIBE and then GET on another connection
    /// without waiting for the confirmation, so a GET that overtook that round would miss both the value and its message.
    pub(crate) fn announced(&self) -> Option<AnnouncedKeys> {
        self.publishing
            .lock()
            .as_ref()
            .map_or(Some(None), |publishing| publishing.written_keys.clone().map(Some))
    }

    fn apply(&self, change: SubscriptionChange, mailbox: &Arc<Mailbox>) {
        let mut missed = Vec::new();
        match change {
            SubscriptionChange::None => {}
            SubscriptionChange::Add(topics) => {
                for topic in topics {
                    // A connection that ends closes its queue before it unsubscribes.
                    self.edit(&topic, |all| all.extend((!mailbox.queue.is_closed()).then(|| Arc::clone(mailbox))));
                    missed.extend(self.task_results.lock().find(&topic).map(|result| (topic, result)));
                }
            }
            SubscriptionChange::Remove(topics) => topics.iter().for_each(|topic| self.unsubscribe(topic, mailbox)),
        }
        mailbox.send(Mail::Changed);
        for (topic, result) in missed {
            let message = Arc::clone(&result.message);
            if message.try_add_recipient() {
                mailbox.deliver_as(topic, message, |delivery| Mail::Missed(delivery, Box::new(result)));
            } else {
                mailbox.disconnect();
            }
        }
    }

    pub(crate) fn unsubscribe(&self, topic: &Topic, mailbox: &Arc<Mailbox>) {
        self.edit(topic, |mailboxes| mailboxes.retain(|other| !Arc::ptr_eq(other, mailbox)));
    }

    fn edit(&self, topic: &Topic, edit: impl FnOnce(&mut Vec<Arc<Mailbox>>)) {
        let mut guard = self.table(topic.kind).lock();
        let subscribers = Arc::make_mut(&mut guard);
        let mailboxes = subscribers.entry(topic.name.clone()).or_default();
        let was_empty = mailboxes.is_empty();
        edit(mailboxes);
        if topic.may_get_events() {
            self.event_topics.fetch_add(usize::from(was_empty), SeqCst);
            self.event_topics.fetch_sub(usize::from(mailboxes.is_empty()), SeqCst);
        }
        if mailboxes.is_empty() {
            subscribers.remove(&topic.name);
            subscribers.shrink_to(4 * subscribers.len());
        }
    }

    fn table(&self, kind: TopicKind) -> &Locked<Arc<Subscribers>> {
        match kind {
            TopicKind::Channel => &self.channels,
            TopicKind::Pattern => &self.patterns,
            TopicKind::Shard => &self.shard_channels,
        }
    }

    /// Counts the names that have a subscriber.
    pub(crate) fn count(&self, kind: TopicKind) -> usize {
        self.table(kind).lock().len()
    }

    /// Returns the subscribers by name. They stay until [`Channels::end_round`].
    pub(crate) fn subscribers(&self, kind: TopicKind) -> Arc<Subscribers> {
        self.publishing.lock().get_or_insert_with(|| Publishing {
            written_keys: Some(Arc::default()),
            deferred: Vec::new(),
        });
        Arc::clone(&self.table(kind).lock())
    }

    pub(crate) fn has_event_subscribers(&self) -> bool {
        self.event_topics.load(SeqCst) > 0
    }

    /// Disconnects everyone who may have missed a keyspace notification.
    pub(crate) fn disconnect_event_subscribers(&self) {
        for kind in [TopicKind::Channel, TopicKind::Pattern] {
            let subscribers = self.subscribers(kind);
            let affected = subscribers.iter().filter(|(name, _)| Topic::new(kind, name).may_get_events());
            affected
                .flat_map(|(_, mailboxes)| mailboxes)
                .for_each(|mailbox| mailbox.disconnect());
        }
    }

    /// Returns the subscribers of a channel, and of the patterns for which `matches` is true. They stay until [`Channels::end_round`].
    pub(crate) fn recipients<E>(
        &self,
        channel: &Topic,
        mut matches: impl FnMut(&[u8]) -> Result<bool, E>,
    ) -> Result<Vec<(Topic, Arc<Mailbox>)>, E> {
        self.publishing.lock().get_or_insert_default().written_keys = None;
        let direct = self.table(channel.kind).lock().get(&channel.name).cloned().unwrap_or_default();
        let mut recipients: Vec<_> = direct.into_iter().map(|mailbox| (channel.clone(), mailbox)).collect();
        if channel.kind == TopicKind::Shard {
            return Ok(recipients);
        }
        let patterns = Arc::clone(&self.patterns.lock());
        for (pattern, mailboxes) in patterns.iter() {
            if matches(pattern)? {
                recipients.extend(
                    mailboxes
                        .iter()
                        .map(|mailbox| (Topic::new(TopicKind::Pattern, pattern), Arc::clone(mailbox))),
                );
            }
        }
        Ok(recipients)
    }
}
