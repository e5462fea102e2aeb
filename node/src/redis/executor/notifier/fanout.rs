//! Finds the recipients of committed events, authorises each key for them, and fills their mailboxes. Blocks.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Instant,
};

use bytes::Bytes;
use kvfleet_node_core::{
    app::Keys,
    limits::{
        fair_share::{Share, SharePool},
        scheduler,
    },
};
use kvfleet_node_state::state::{TenantId, View};
use kvfleet_redis::{escape::record_key, glob, pubsub::TopicKind};
use kvfleet_sync::locked::Locked;

use crate::redis::executor::keyspace::Effect;
use crate::redis::pubsub::{
    channels::{Channels, ENTRY_BYTES, Mailbox, Subscribers},
    event::{Event, EventBatch, Notice, UnreadEvents},
};

/// A batch ends with the event that brings it to this size. That keeps its number of events within 16 bits.
const BATCH_BYTES: usize = 256 << 10;

/// A tenant's memory for unread events.
pub(super) struct EventMemory {
    pool: Arc<SharePool>,
    tenant: TenantId,
    /// The mailboxes that may hold some of it, by address. They need not be subscribed any more.
    holders: Locked<HashMap<usize, Weak<Mailbox>>>,
}

pub(super) struct Fanout<'a> {
    view: &'a View,
    subscriptions: &'a Channels,
    channels: Arc<Subscribers>,
    patterns: Arc<Subscribers>,
    memory: &'a EventMemory,
    /// `None` once it has passed, and the subscribers are disconnected.
    deadline: Option<Instant>,
    batch: OpenBatch,
}

#[derive(Default)]
struct OpenBatch {
    events: Vec<Event>,
    patterns: Vec<Bytes>,
    /// The position of each of `patterns`.
    pattern_positions: HashMap<Bytes, u32>,
    /// By the address of the mailbox.
    recipients: HashMap<usize, Recipient>,
    bytes: usize,
}

struct Recipient {
    mailbox: Arc<Mailbox>,
    may_read_all: bool,
    notices: Vec<Notice>,
}

impl EventMemory {
    pub(super) fn new(pool: &Arc<SharePool>, tenant: TenantId) -> Self {
        EventMemory {
            pool: Arc::clone(pool),
            tenant,
            holders: Locked::default(),
        }
    }

    /// Disconnects the subscribers that are furthest behind, until the memory is available.
    fn acquire(&self, bytes: usize) -> Option<Share> {
        let try_acquire = || self.pool.try_acquire(self.tenant, bytes as u64);
        try_acquire().or_else(|| {
            let mut holders: Vec<_> = self.holders.lock().values().filter_map(Weak::upgrade).collect();
            holders.sort_by_cached_key(|mailbox| mailbox.oldest_unread_event());
            let mut behind = holders.iter().filter(|mailbox| mailbox.oldest_unread_event().is_some());
            let freed = behind.find_map(|slowest| {
                slowest.disconnect();
                try_acquire()
            });
            freed.or_else(try_acquire)
        })
    }

    fn add_holder(&self, mailbox: &Arc<Mailbox>) {
        let mut holders = self.holders.lock();
        let is_new = holders.insert(Arc::as_ptr(mailbox).addr(), Arc::downgrade(mailbox)).is_none();
        if is_new && holders.len().is_power_of_two() {
            holders.retain(|_, holder| holder.strong_count() > 0);
        }
    }
}

impl OpenBatch {
    fn add_pattern(&mut self, pattern: &Bytes) -> u32 {
        *self.pattern_positions.entry(pattern.clone()).or_insert_with(|| {
            self.bytes += size_of::<Bytes>() + pattern.len();
            self.patterns.push(pattern.clone());
            self.patterns.len() as u32 - 1
        })
    }

    /// Adds the notice for the subscribers that may read the record `key`.
    fn add_notice(&mut self, view: &View, key: &str, notice: Notice, mailboxes: &[Arc<Mailbox>]) {
        for mailbox in mailboxes.iter().filter(|mailbox| !mailbox.has_missed_message()) {
            let recipient = self.recipients.entry(Arc::as_ptr(mailbox).addr()).or_insert_with(|| Recipient {
                mailbox: Arc::clone(mailbox),
                may_read_all: mailbox.may_read(view, Keys::None),
                notices: Vec::new(),
            });
            if recipient.may_read_all || mailbox.may_read(view, Keys::One(key)) {
                recipient.notices.push(notice);
                self.bytes += size_of::<Notice>();
            }
        }
    }
}

impl<'a> Fanout<'a> {
    pub(super) fn new(view: &'a View, subscriptions: &'a Channels, memory: &'a EventMemory, deadline: Instant) -> Self {
        Fanout {
            view,
            subscriptions,
            channels: subscriptions.subscribers(TopicKind::Channel),
            patterns: subscriptions.subscribers(TopicKind::Pattern),
            memory,
            deadline: Some(deadline),
            batch: OpenBatch::default(),
        }
    }

    /// Applies the effects that concern mailboxes, in order, and returns the others.
    pub(super) fn run(mut self, effects: impl Iterator<Item = Effect>) -> Vec<Effect> {
        let mut others = Vec::new();
        for effect in effects {
            if !matches!(effect, Effect::Notify(_)) || self.batch.bytes >= BATCH_BYTES {
                self.send_batch();
            }
            match effect {
                Effect::Notify(event) => self.add(event),
                Effect::Publish(message, recipients) => message.deliver(recipients),
                Effect::MarkReply(mailbox) => mailbox.mark_reply(),
                other => others.push(other),
            }
        }
        self.send_batch();
        others
    }

    fn add(&mut self, event: Event) {
        let key = record_key(event.database, &event.key);
        let bytes_before = self.batch.bytes;
        for channel in event.flags.channels() {
            let (name, _) = event.message(channel);
            let mut notice = Notice {
                event: self.batch.events.len() as u16,
                channel,
                pattern: None,
            };
            if self.has_time()
                && let Some(mailboxes) = self.channels.get(name.as_slice())
            {
                self.batch.add_notice(self.view, &key, notice, mailboxes);
            }
            for (pattern, mailboxes) in Arc::clone(&self.patterns).iter() {
                if !self.has_time() {
                    break;
                }
                if glob::matches(pattern, &name) {
                    notice.pattern = Some(self.batch.add_pattern(pattern));
                    self.batch.add_notice(self.view, &key, notice, mailboxes);
                }
            }
        }
        if self.batch.bytes > bytes_before {
            self.batch.bytes += event.bytes();
            self.batch.events.push(event);
        }
    }

    /// Lets other tenants run. At the deadline it disconnects the subscribers, so that their patterns cannot fail the waiting commands.
    fn has_time(&mut self) -> bool {
        scheduler::checkpoint();
        if self.deadline.take_if(|deadline| Instant::now() >= *deadline).is_some() {
            self.subscriptions.disconnect_event_subscribers();
        }
        self.deadline.is_some()
    }

    fn send_batch(&mut self) {
        let mut open = std::mem::take(&mut self.batch);
        open.recipients.retain(|_, recipient| !recipient.notices.is_empty());
        if open.recipients.is_empty() {
            return;
        }
        let Some(memory) = self.memory.acquire(open.bytes + ENTRY_BYTES * open.recipients.len()) else {
            return open.recipients.values().for_each(|recipient| recipient.mailbox.disconnect());
        };
        let batch = Arc::new(EventBatch {
            events: open.events.into(),
            patterns: open.patterns.into(),
            sent_at: Instant::now(),
            _memory: memory,
        });
        for Recipient { mailbox, mut notices, .. } in open.recipients.into_values() {
            notices.shrink_to_fit();
            self.memory.add_holder(&mailbox);
            mailbox.deliver_events(UnreadEvents {
                batch: Arc::clone(&batch),
                notices: notices.into(),
            });
        }
    }
}
