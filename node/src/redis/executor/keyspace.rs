//! The keyspace as one unit sees it: maps keys to records, authorises every access, and applies the tenant's limits.

mod notify;
mod pubsub;
mod track;

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use kvfleet_api::tenant::bounds;
use kvfleet_node_core::{
    app::{self, Action, Keys, Principal, SELF_ALIAS, Verb},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Ttl, checks};
use kvfleet_redis::{
    collection::Collection,
    command::Access,
    escape::{escape, record_key, record_prefix, redis_key, unescape},
    event::Class,
    glob,
    keyspace::{Error, Expiry, Footprint, KeyInfo, Keyspace},
    pubsub::TopicKind,
    value::{Type, Value},
};

use super::{
    draining::Draining,
    overlay::{Attributes, Entry, Overlay, paging},
    state::TenantState,
};
use crate::{
    lua::Script,
    redis::{
        job::{Client, Job},
        outcome::out_of_memory,
        pubsub::{
            channels::Mailbox,
            event::{Event, RoundEvents},
            message::Message,
            task_results::TaskResult,
            topic::Topic,
        },
        scripting::scripts::Reservation,
    },
};

/// An action that waits for the commit, because its round may run again.
pub(crate) enum Effect {
    Publish(Arc<Message>, Vec<(Topic, Arc<Mailbox>)>),
    KeepResult(TaskResult),
    Notify(Event),
    /// Marks the position of a subscriber's reply among its messages.
    MarkReply(Arc<Mailbox>),
    /// A script of EVAL has no reservation.
    LoadScript(Arc<Script>, Option<Reservation>),
    FlushScripts,
    FinishCursor(u64),
}

pub(crate) struct Context<'a> {
    pub(crate) state: &'a TenantState,
    pub(crate) overlay: &'a mut Overlay,
    pub(crate) effects: &'a mut Vec<Effect>,
    pub(crate) events: &'a mut RoundEvents,
    pub(crate) client: &'a Arc<Client>,
    pub(crate) principal: &'a Principal,
    pub(crate) database: u8,
    /// The access that the running command needs to each of its keys.
    pub(crate) access: Access,
    /// Whether the principal may read, write, and modify every key. Each is decided once, because the view does not change.
    reads_all: Option<bool>,
    writes_all: Option<bool>,
    modifies_all: Option<bool>,
    pub(crate) has_changed_collection: bool,
    pub(crate) draining: &'a mut Draining,
    pub(crate) continuation: Continuation,
    pub(crate) tracking: ReadTracking,
    /// The duration of the last command. That of a script includes its commands.
    pub(crate) command_time: Duration,
}

/// Whether the running command goes on in a later round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Continuation {
    Forbidden,
    Allowed,
    Requested,
}

/// Whether the keys that a unit accesses now are tracked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadTracking {
    Off,
    /// The client's command is tracked, but no read-only command is running.
    Paused,
    /// A read-only command is running. The round had this many tracked reads before it.
    On(usize),
}

impl Effect {
    /// A message whose write may have been applied can be neither sent nor silently dropped.
    pub(crate) fn disconnect_recipients(&self) {
        if let Effect::Publish(_, recipients) = self {
            recipients.iter().for_each(|(_, mailbox)| mailbox.disconnect());
        }
    }
}

impl TenantState {
    /// Records commands whose replies are about to be sent.
    pub(crate) fn finish(&self, overlay: &Overlay, effects: Vec<Effect>) {
        self.shared.statistics.add_round(&overlay.counts);
        effects.into_iter().for_each(|effect| self.apply(effect));
        if overlay.tenant.config.limits.evicts() {
            overlay
                .used()
                .for_each(|key| self.app.record_use(overlay.tenant.id, key, overlay.view.revision()));
        }
    }

    fn apply(&self, effect: Effect) {
        match effect {
            Effect::Publish(message, recipients) => message.deliver(recipients),
            Effect::KeepResult(result) => self.shared.channels.task_results.lock().keep(result),
            // The notifier has taken the events that have a recipient.
            Effect::Notify(_) => {}
            Effect::MarkReply(mailbox) => mailbox.mark_reply(),
            Effect::LoadScript(script, reservation) => self.scripts.lock().insert(script, reservation),
            Effect::FlushScripts => self.scripts.lock().clear(),
            Effect::FinishCursor(cursor) => self.cursors.lock().finish(cursor),
        }
    }
}

/// Returns the record key for a Redis key. One that no record can have is cut to a length that is still too long: a read finds nothing,
/// and a write is refused.
pub(crate) fn lookup_key(database: u8, key: &[u8]) -> String {
    record_key(database, key.get(..=bounds::LONG_KEY_LENGTH_MAX as usize).unwrap_or(key))
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        state: &'a TenantState,
        overlay: &'a mut Overlay,
        effects: &'a mut Vec<Effect>,
        events: &'a mut RoundEvents,
        draining: &'a mut Draining,
        job: &'a Job,
        principal: &'a Principal,
    ) -> Self {
        overlay.connection = job.client.connection.id;
        Context {
            state,
            overlay,
            effects,
            events,
            client: &job.client,
            principal,
            database: job.database,
            access: Access::None,
            reads_all: None,
            writes_all: None,
            modifies_all: None,
            has_changed_collection: false,
            draining,
            continuation: Continuation::Forbidden,
            tracking: ReadTracking::Off,
            command_time: Duration::ZERO,
        }
    }

    pub(crate) fn admit(&mut self, keys: Keys<'_>) -> Result<(), Error> {
        let (verb, allows_all) = match self.access {
            Access::Read => (Verb::Get, &mut self.reads_all),
            Access::Write => (Verb::Put, &mut self.writes_all),
            Access::Modify | Access::None => (Verb::Modify, &mut self.modifies_all),
        };
        let admit = |keys| app::admit_blocking(&self.overlay.view, self.principal, &Action::new(SELF_ALIAS, verb, keys, 0));
        if !*allows_all.get_or_insert_with(|| admit(Keys::Prefix("")).is_ok()) {
            admit(keys)?;
        }
        Ok(())
    }

    /// Authorises a key, and returns that of its record.
    pub(crate) fn key(&mut self, key: &[u8]) -> Result<String, Error> {
        self.key_in(self.database, key)
    }

    fn key_in(&mut self, database: u8, key: &[u8]) -> Result<String, Error> {
        let key = lookup_key(database, key);
        self.admit(Keys::One(&key))?;
        self.find_unswept(&key)?;
        self.track(&key)?;
        Ok(key)
    }

    fn loaded_key(&mut self, key: &[u8]) -> Result<String, Error> {
        let key = self.key(key)?;
        self.overlay.load(&key, &self.state.values).map(|()| key)
    }

    fn cursor_position(&mut self, cursor: u64) -> Result<String, Error> {
        let position = self
            .state
            .cursors
            .lock()
            .position(cursor)
            .ok_or_else(|| Error::new("invalid cursor"))?;
        self.effects.push(Effect::FinishCursor(cursor));
        Ok(position)
    }

    fn new_cursor(&mut self, position: String) -> Result<u64, Error> {
        // JavaScript and Lua hold cursors in doubles.
        let cursor = self.random() >> 11 | 1;
        let is_stored = self.state.cursors.lock().open(cursor, position, &mut self.client.cursors.lock());
        Ok(is_stored.then_some(cursor).ok_or_else(out_of_memory)?)
    }

    /// Applies the tenant's TTL policy as a PUT does, but without a minimum. Clients use a far expiry to mean none, so a TTL
    /// beyond the longest that a record can have is shortened.
    fn expiry(&mut self, ttl: Ttl) -> Result<Option<u64>, Error> {
        let now_ms = self.overlay.now_ms;
        let limits = &self.overlay.tenant.config.limits;
        let checked = match ttl {
            Ttl::At(at_ms) if limits.ttl_max_ms.is_none() => Ok(Some(at_ms.min(now_ms + bounds::TTL_MAX_MS))),
            Ttl::At(at_ms) => checks::expiry(Ttl::Until(at_ms.max(now_ms + bounds::TTL_MIN_MS)), now_ms, limits).map(|_| Some(at_ms)),
            other => checks::expiry(other, now_ms, limits),
        };
        Ok(checked.map_err(app::refused)?)
    }

    fn check_size(&mut self, key: &str, value_bytes: usize) -> Result<(), Error> {
        let limits = &self.overlay.tenant.config.limits;
        Ok(checks::sizes(limits, key, &[])
            .and_then(|()| checks::value_size(limits, false, value_bytes))
            .map_err(app::refused)?)
    }

    fn matches(&mut self, pattern: &[u8], text: &[u8]) -> Result<bool, Error> {
        self.spend(pattern.len() * text.len())?;
        Ok(glob::matches(pattern, text))
    }
}

impl Keyspace for Context<'_> {
    fn now_ms(&self) -> u64 {
        self.overlay.now_ms
    }

    fn read_clock_us(&mut self) -> u64 {
        self.overlay.needs_leader = true;
        let now_us = self.overlay.clock_us().max(self.state.last_clock_us.load(Relaxed) + 1);
        self.state.last_clock_us.store(now_us, Relaxed);
        now_us
    }

    fn random(&mut self) -> u64 {
        RandomState::new().hash_one(())
    }

    fn require(&mut self, access: Access) {
        self.access = access;
    }

    fn database(&self) -> u8 {
        self.database
    }

    fn select(&mut self, database: u8) {
        self.database = database;
    }

    fn info(&mut self, key: &[u8]) -> Result<Option<KeyInfo>, Error> {
        self.notify_miss(key)?;
        let key = self.key(key)?;
        Ok(self.overlay.entry(&key)?.map(|entry| entry.info))
    }

    fn footprint(&mut self, key: &[u8]) -> Result<Option<Footprint>, Error> {
        let key = self.key(key)?;
        Ok(self.overlay.entry(&key)?.map(|entry| Footprint {
            value_bytes: entry.value_bytes(),
            other_bytes: key.len() as u64 + entry.attributes.metadata_bytes(),
        }))
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<&Value>, Error> {
        self.notify_miss(key)?;
        let key = self.loaded_key(key)?;
        Ok(self.overlay.value(&key))
    }

    fn cache(&mut self, key: &[u8]) {
        self.overlay.cache(&lookup_key(self.database, key));
    }

    fn modify(&mut self, key: &[u8]) -> Result<Option<&mut Value>, Error> {
        let key = self.loaded_key(key)?;
        self.has_changed_collection = true;
        Ok(self.overlay.value_mut(&key)?)
    }

    fn set(&mut self, key: &[u8], value: Value, expiry: Expiry) -> Result<(), Error> {
        let key = self.key(key)?;
        self.has_changed_collection |= value.collection().is_some();
        self.check_size(&key, if let Value::String(text) = &value { text.len() } else { 0 })?;
        self.notify_new(&key)?;
        let (expires_at_ms, attributes) = match expiry {
            Expiry::At(at_ms) if at_ms <= self.overlay.now_ms => {
                self.notify_expired_later(&key);
                return Ok(self.overlay.replace(&key, None)?);
            }
            Expiry::At(at_ms) => (self.expiry(Ttl::At(at_ms))?, Attributes::default()),
            Expiry::Keep if let Some(old) = self.overlay.entry(&key)? => (old.info.expires_at_ms, old.attributes.clone()),
            Expiry::Keep | Expiry::Default => (self.expiry(Ttl::Default)?, Attributes::default()),
        };
        Ok(self.overlay.replace(&key, Some(Entry::new(value, expires_at_ms, attributes)))?)
    }

    fn expire(&mut self, key: &[u8], at_ms: Option<u64>) -> Result<(), Error> {
        if at_ms.is_some_and(|at_ms| at_ms <= self.overlay.now_ms) {
            return self.delete(key).map(drop);
        }
        let key = self.key(key)?;
        let expires_at_ms = self.expiry(at_ms.map_or(Ttl::Never, Ttl::At))?;
        Ok(self.overlay.set_expiry(&key, expires_at_ms)?)
    }

    fn delete(&mut self, key: &[u8]) -> Result<bool, Error> {
        let key = self.key(key)?;
        Ok(self.overlay.delete(&key)?)
    }

    fn rename(&mut self, from: &[u8], database: u8, to: &[u8]) -> Result<(), Error> {
        let from = self.key(from)?;
        let to = self.key_in(database, to)?;
        self.check_size(&to, 0)?;
        self.notify_record(Class::New, "new", &to)?;
        Ok(self.overlay.rename(&from, &to)?)
    }

    fn copy(&mut self, from: &[u8], database: u8, to: &[u8], value: Value) -> Result<(), Error> {
        self.access = Access::Read;
        let from = self.key(from)?;
        self.access = Access::Write;
        let to = self.key_in(database, to)?;
        self.check_size(&to, if let Value::String(text) = &value { text.len() } else { 0 })?;
        self.notify_record(Class::New, "new", &to)?;
        Ok(self.overlay.copy(&from, &to, value)?)
    }

    fn random_key(&mut self) -> Result<Option<Bytes>, Error> {
        self.admit(Keys::Prefix(&record_prefix(self.database, b"")))?;
        Ok(self.overlay.random_key(self.database)?)
    }

    fn scan(&mut self, cursor: u64, pattern: &[u8], count: Option<usize>) -> Result<(u64, Vec<(Bytes, Type)>), Error> {
        let prefix = record_prefix(self.database, &glob::literal_prefix(pattern));
        self.admit(Keys::Prefix(&prefix))?;
        let mut after = (cursor != 0).then(|| self.cursor_position(cursor)).transpose()?;
        let mut found = Vec::new();
        loop {
            let page = self
                .overlay
                .scan(self.database, &prefix, after.as_deref(), count.unwrap_or(usize::MAX))?;
            for (key, value_type) in page
                .keys
                .iter()
                .filter_map(|(key, value_type)| Some((redis_key(key)?.1, (*value_type)?)))
            {
                if self.matches(pattern, &key)? {
                    self.overlay.charge(key.len() as u64)?;
                    found.push((key, value_type));
                }
            }
            let Some(last) = page.next else { return Ok((0, found)) };
            if count.is_some() {
                return Ok((self.new_cursor(last)?, found));
            }
            after = Some(last);
        }
    }

    fn is_handled_whole(&self, collection: &Collection) -> bool {
        paging::is_handled_whole(collection, &self.overlay.tenant, self.state.page_above)
    }

    fn resume_cursor(&mut self, cursor: u64) -> Result<Bytes, Error> {
        Ok(unescape(&self.cursor_position(cursor)?).into_owned().into())
    }

    fn open_cursor(&mut self, position: &[u8]) -> Result<u64, Error> {
        self.overlay.needs_leader = true;
        self.new_cursor(escape(position).into_owned())
    }

    fn check_element(&mut self, bytes: usize) -> Result<(), Error> {
        self.check_size("", bytes)
    }

    fn hold(&mut self, bytes: usize) -> Result<(), Error> {
        Ok(self.overlay.charge(bytes as u64)?)
    }

    fn free_bytes(&mut self) -> Result<u64, Error> {
        let tenant = &self.overlay.tenant;
        // The time affects only the number of keys, and 0 saves the search for expired ones.
        let used = self.overlay.view.used(tenant.id, 0).map_err(Failure::from)?;
        Ok(tenant.config.limits.quota_storage.saturating_sub(used.storage))
    }

    fn continue_later(&mut self) -> bool {
        if self.continuation == Continuation::Allowed {
            self.continuation = Continuation::Requested;
        }
        self.continuation == Continuation::Requested
    }

    fn size(&mut self) -> Result<u64, Error> {
        self.admit(Keys::Prefix(&record_prefix(self.database, b"")))?;
        Ok(self.overlay.count(self.database)?)
    }

    fn publish(&mut self, kind: TopicKind, channel: &Bytes, payload: &Bytes) -> Result<usize, Error> {
        self.send_message(&Topic::new(kind, channel), payload)
    }

    fn topics(&mut self, kind: TopicKind, pattern: &[u8]) -> Result<Vec<Bytes>, Error> {
        self.visible_topics(kind, pattern)
    }

    fn subscribers(&mut self, kind: TopicKind, name: &Bytes) -> Result<usize, Error> {
        self.count_subscribers(&Topic::new(kind, name))
    }

    fn notify(&mut self, class: Class, event: &'static str, key: &[u8]) -> Result<(), Error> {
        self.add_event(self.database, class, event, key)
    }

    fn spend(&mut self, elements: usize) -> Result<(), Error> {
        Ok(self.overlay.budget.spend(elements)?)
    }
}
