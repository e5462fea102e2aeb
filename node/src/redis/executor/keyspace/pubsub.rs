//! Publishes messages and lists subscriptions within a round.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_node_core::app::Keys;
use kvfleet_redis::{keyspace::Error, pubsub::TopicKind};
use kvfleet_sync::locked::Locked;

use super::{Context, Effect, lookup_key};
use crate::redis::outcome::out_of_memory;
use crate::redis::pubsub::{
    channels::{ENTRY_BYTES, MAX_CHANNEL_BYTES, MAX_PATTERN_BYTES},
    message::Message,
    task_results::{self, TaskResult},
    topic::Topic,
};

impl Context<'_> {
    pub(super) fn send_message(&mut self, topic: &Topic, payload: &Bytes) -> Result<usize, Error> {
        let channel = &topic.name;
        // Channels belong to no database.
        let key = lookup_key(0, channel);
        self.admit(Keys::One(&key))?;
        if channel.len() > MAX_CHANNEL_BYTES {
            return Err(Error::new(format_args!(
                "a channel name may have at most {MAX_CHANNEL_BYTES} bytes"
            )));
        }
        self.overlay.needs_leader = true;
        let mut recipients = Arc::clone(&self.state.shared.channels).recipients(topic, |pattern| self.matches(pattern, channel))?;
        recipients.retain(|(subscription, mailbox)| {
            let may_read = mailbox.may_read(&self.overlay.view, Keys::One(&key));
            // A subscription to notifications or invalidations needs no access to the channel itself. Any other has lost its access.
            if !may_read && !subscription.is_for_events() && !subscription.is_for_invalidations() {
                mailbox.disconnect();
            }
            may_read
        });
        let count = recipients.len();
        if count > 0 {
            let memory = self.state.app.tenant_memory(self.overlay.tenant.id);
            let share = memory.try_acquire((channel.len() + payload.len() + count * ENTRY_BYTES) as u64);
            let message = Message {
                channel: channel.clone(),
                payload: payload.clone(),
                memory: Locked::new(share.ok_or_else(out_of_memory)?),
            };
            self.effects.push(Effect::Publish(Arc::new(message), recipients));
        }
        if task_results::is_result_channel(topic) {
            self.keep_result(channel, payload);
        }
        Ok(count)
    }

    /// Does nothing for a result that is too large or gets no memory. That must not fail the worker's transaction.
    fn keep_result(&mut self, channel: &Bytes, payload: &Bytes) {
        let key = lookup_key(self.database, channel);
        let bytes = key.len() + channel.len() + payload.len() + ENTRY_BYTES;
        let memory = self.state.app.tenant_memory(self.overlay.tenant.id);
        if bytes <= task_results::MAX_BYTES
            && let Some(share) = memory.try_acquire(bytes as u64)
        {
            let message = Arc::new(Message {
                channel: channel.clone(),
                payload: payload.clone(),
                memory: Locked::new(share),
            });
            self.effects.push(Effect::KeepResult(TaskResult { key, message, bytes }));
        }
    }

    pub(super) fn visible_topics(&mut self, kind: TopicKind, pattern: &[u8]) -> Result<Vec<Bytes>, Error> {
        self.admit(Keys::InBody)?;
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(Error::new(format_args!("a pattern may have at most {MAX_PATTERN_BYTES} bytes")));
        }
        self.overlay.needs_leader = true;
        let mut names = Vec::new();
        for name in self.state.shared.channels.subscribers(kind).keys() {
            if self.matches(pattern, name)? {
                match self.admit_name(&Topic::new(kind, name)) {
                    Err(Error::Aborted(problem)) if problem.code == Code::ScopeMissing => {}
                    admitted => names.push(admitted.map(|()| name.clone())?),
                }
            }
        }
        Ok(names)
    }

    pub(super) fn count_subscribers(&mut self, topic: &Topic) -> Result<usize, Error> {
        self.overlay.checkpoint()?;
        self.admit_name(topic)?;
        self.overlay.needs_leader = true;
        Ok(self
            .state
            .shared
            .channels
            .subscribers(topic.kind)
            .get(&topic.name)
            .map_or(0, Vec::len))
    }

    /// The name of a keyspace channel reveals a key, so it is authorised as that key.
    fn admit_name(&mut self, topic: &Topic) -> Result<(), Error> {
        self.admit(Keys::One(&topic.watched_key().unwrap_or_else(|| topic.key_prefix())))
    }
}
