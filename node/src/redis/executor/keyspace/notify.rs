//! Collects the keyspace notifications of a round's commands, and changes the tenant's setting.

use std::collections::HashSet;

use kvfleet_api::tenant::bounds;
use kvfleet_node_core::{app::Keys, protocol::problem::Failure};
use kvfleet_redis::{
    command::Access,
    escape::redis_key,
    event::{Class, EventFlags},
    keyspace::Error,
};

use super::{Context, Effect};
use crate::redis::job::Call;
use crate::redis::pubsub::event::{Event, Misses};

const INVALID_FLAGS: &str = "CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event class character. \
                             Use 'Ag$lshzxeKEtmdn'.";

fn reported_misses(call: &Call) -> Misses {
    let has_word = |word: &[u8]| call.arguments().iter().skip(1).any(|argument| argument.eq_ignore_ascii_case(word));
    match call.command.name {
        "OBJECT" | "MEMORY" => Misses::None,
        "GETDEL" | "GETEX" | "GETSET" | "PFCOUNT" | "PFMERGE" | "XACK" | "XAUTOCLAIM" | "XCLAIM" | "XREADGROUP" => Misses::All,
        "SET" if call.command.access(call.arguments()) == Access::Modify => Misses::All,
        "BITFIELD" if !has_word(b"SET") && !has_word(b"INCRBY") => Misses::All,
        _ => Misses::Sources,
    }
}

impl Context<'_> {
    pub(crate) fn notification_flags(&mut self) -> String {
        // No condition of the write checks the setting.
        self.overlay.needs_leader = true;
        self.events.flags.to_string()
    }

    pub(crate) fn set_notification_flags(&mut self, letters: &[u8]) -> Result<(), Error> {
        let flags = EventFlags::parse(letters).ok_or_else(|| Error::new(INVALID_FLAGS))?;
        self.access = Access::Write;
        self.admit(Keys::None)?;
        self.overlay.needs_leader = true;
        self.events.flags = flags;
        Ok(())
    }

    pub(crate) fn begin_command(&mut self, call: &Call) {
        if self.events.flags.sends(Class::KeyMiss) {
            self.events.misses = reported_misses(call);
            self.events.missed = HashSet::new();
        }
    }

    pub(crate) fn end_command(&mut self) -> Result<(), Error> {
        self.events.misses = Misses::None;
        let expired = self.events.expired_on_write.take();
        expired.map_or(Ok(()), |key| self.notify_record(Class::Expired, "expired", &key))
    }

    pub(super) fn add_event(&mut self, database: u8, class: Class, name: &'static str, key: &[u8]) -> Result<(), Error> {
        let flags = self.events.flags;
        // Only a miss can have a longer key, which would take long to match.
        if flags.sends(class) && key.len() <= bounds::LONG_KEY_LENGTH_MAX as usize {
            let event = Event {
                name,
                database,
                key: key.into(),
                flags,
            };
            self.overlay.charge(event.bytes() as u64)?;
            self.overlay.needs_leader = true;
            self.effects.push(Effect::Notify(event));
        }
        Ok(())
    }

    /// Takes the key of a record.
    pub(super) fn notify_record(&mut self, class: Class, name: &'static str, key: &str) -> Result<(), Error> {
        let named = self.events.flags.sends(class).then(|| redis_key(key)).flatten();
        named.map_or(Ok(()), |(database, key)| self.add_event(database, class, name, &key))
    }

    /// Call it before a record is written.
    pub(super) fn notify_new(&mut self, key: &str) -> Result<(), Error> {
        if self.events.flags.sends(Class::New) && self.overlay.entry(key)?.is_none() {
            self.notify_record(Class::New, "new", key)?;
        }
        Ok(())
    }

    /// No sweep will find this record, so its `expired` follows the events of the command.
    pub(super) fn notify_expired_later(&mut self, key: &str) {
        self.events.expired_on_write = Some(key.to_owned());
    }

    pub(super) fn notify_miss(&mut self, key: &[u8]) -> Result<(), Error> {
        if let (Misses::All, _) | (Misses::Sources, Access::Read) = (self.events.misses, self.access) {
            let record = self.key(key)?;
            if self.overlay.entry(&record)?.is_none() && self.events.missed.insert((key.as_ptr().addr(), key.to_vec())) {
                self.add_event(self.database, Class::KeyMiss, "keymiss", key)?;
            }
        }
        Ok(())
    }

    pub(super) fn find_unswept(&mut self, key: &str) -> Result<(), Failure> {
        let overlay = &mut self.overlay;
        if (self.events.flags.sends(Class::Expired) || self.state.shared.tracker.is_active())
            && overlay.view.awaits_sweep(overlay.tenant.id, key, overlay.now_ms)?
            && self.events.unswept.insert(key.to_owned())
        {
            overlay.charge(key.len() as u64)?;
        }
        Ok(())
    }
}
