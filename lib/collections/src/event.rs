//! The classes and channels of keyspace notifications, and the setting `notify-keyspace-events`.

use std::fmt::{self, Write};

use crate::value_type::Type;

/// The start of every channel of notifications.
pub const CHANNEL_PREFIX: &[u8] = b"__key";

/// The letter of each bit of [`EventFlags`], lowest first. The bits are stored, so the order must not change.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
/// The bits of the letter `A`: those from `g` to `d`.
const ALL: u32 = (1 << 10) - 1;

/// A group of events that one letter of `notify-keyspace-events` enables. The value is the number of its bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Generic = 0,
    String = 1,
    List = 2,
    Set = 3,
    Hash = 4,
    SortedSet = 5,
    Expired = 6,
    Evicted = 7,
    Stream = 8,
    New = 10,
    KeyMiss = 13,
}

/// One of the two channels of an event. The value is the number of its bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventChannel {
    /// The channel names the key, and the message names the event.
    Keyspace = 11,
    /// The channel names the event, and the message names the key.
    Keyevent = 12,
}

/// A value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventFlags(pub u32);

impl From<Type> for Class {
    fn from(value_type: Type) -> Class {
        match value_type {
            Type::String => Class::String,
            Type::List => Class::List,
            Type::Set => Class::Set,
            Type::Hash => Class::Hash,
            Type::SortedSet => Class::SortedSet,
            Type::Stream => Class::Stream,
        }
    }
}

impl EventChannel {
    const BOTH: [EventChannel; 2] = [EventChannel::Keyspace, EventChannel::Keyevent];

    fn prefix(self) -> &'static [u8] {
        match self {
            EventChannel::Keyspace => b"__keyspace@",
            EventChannel::Keyevent => b"__keyevent@",
        }
    }

    /// Builds the name of the channel for a key or for an event.
    pub fn name(self, database: u8, subject: &[u8]) -> Vec<u8> {
        [self.prefix(), itoa::Buffer::new().format(database).as_bytes(), b"__:", subject].concat()
    }

    /// Reverses [`EventChannel::name`].
    pub fn parse(name: &[u8]) -> Option<(EventChannel, u8, &[u8])> {
        let (channel, rest) = Self::BOTH
            .into_iter()
            .find_map(|channel| Some((channel, name.strip_prefix(channel.prefix())?)))?;
        let (digits, rest) = rest.split_at(rest.iter().position(|byte| !byte.is_ascii_digit())?);
        Some((channel, str::from_utf8(digits).ok()?.parse().ok()?, rest.strip_prefix(b"__:")?))
    }
}

impl EventFlags {
    pub const NONE: EventFlags = EventFlags(0);

    /// Returns `None` for an unknown letter.
    pub fn parse(letters: &[u8]) -> Option<EventFlags> {
        let bits = |letter: &u8| match letter {
            b'A' => Some(ALL),
            _ => LETTERS.iter().position(|known| known == letter).map(|bit| 1 << bit),
        };
        letters.iter().try_fold(0, |all, letter| Some(all | bits(letter)?)).map(EventFlags)
    }

    pub fn channels(self) -> impl Iterator<Item = EventChannel> {
        EventChannel::BOTH.into_iter().filter(move |channel| self.has(*channel as usize))
    }

    /// Whether any channel is enabled.
    pub fn is_enabled(self) -> bool {
        self.channels().next().is_some()
    }

    /// Whether the events of a class are sent on any channel.
    pub fn sends(self, class: Class) -> bool {
        self.has(class as usize) && self.is_enabled()
    }

    fn has(self, bit: usize) -> bool {
        self.0 & (1 << bit) != 0
    }
}

impl fmt::Display for EventFlags {
    /// Redis 7.0 omits `n` after `A`, although it stays in effect.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = 0;
        if self.0 & ALL == ALL {
            formatter.write_char('A')?;
            first = EventChannel::Keyspace as usize;
        }
        let mut letters = LETTERS.iter().enumerate().skip(first).filter(|(bit, _)| self.has(*bit));
        letters.try_for_each(|(_, letter)| formatter.write_char(char::from(*letter)))
    }
}
