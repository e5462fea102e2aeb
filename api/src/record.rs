//! The rules for a record, and the names of value kinds, acknowledgement levels and consistency levels in queries and headers.

pub mod list;
pub mod rules;

use std::time::Duration;

use crate::tenant::DefaultConsistency;

macro_rules! string_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$about])* $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name on the wire.
            pub const fn as_str(self) -> &'static str { match self { $(Self::$variant => $text,)* } }

            /// Returns the variant with this name.
            pub fn parse(name: &str) -> Option<Self> { match name { $($text => Some(Self::$variant),)* _ => None } }
        }
    };
}

string_enum! {
    /// The kind of a value: `KV-Kind`.
    Kind {
        /// UTF-8 text.
        String = "string",
        /// JSON, kept byte for byte.
        Json = "json",
        /// Arbitrary bytes.
        Bytes = "bytes",
        /// A 64-bit integer, in decimal.
        Counter = "counter",
        /// An ordered list of strings, as a JSON array.
        List = "list",
    }
}

string_enum! {
    /// The point at which a write is acknowledged: `ack=`.
    #[derive(Default)]
    Ack {
        /// A majority of the voters has the write on disk.
        #[default]
        Quorum = "quorum",
        /// In addition, every voter has applied the write.
        All = "all",
    }
}

/// The consistency level of a read: `consistency=`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that any member acknowledged before the read began.
    #[default]
    Linearizable,
    /// Like `Linearizable`, but relies on the leader's lease. Holds unless the members' monotonic clocks run at very different speeds.
    Leader,
    /// The read sees every write that was acknowledged more than this duration (`max_staleness=`) before it began, or fails with
    /// `too-stale`.
    Bounded(Duration),
    /// The read sees whatever the responding member has applied.
    Any,
}

impl From<DefaultConsistency> for Consistency {
    fn from(level: DefaultConsistency) -> Self {
        match level {
            DefaultConsistency::Linearizable => Consistency::Linearizable,
            DefaultConsistency::Leader => Consistency::Leader,
        }
    }
}

impl DefaultConsistency {
    /// Returns the name on the wire.
    pub fn as_str(self) -> &'static str {
        Consistency::from(self).as_str()
    }
}

impl Consistency {
    /// The default bound of `consistency=bounded`. It is longer than a leader election takes.
    pub const MAX_STALENESS: Duration = Duration::from_secs(5);

    /// Returns the name on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Leader => "leader",
            Consistency::Bounded(_) => "bounded",
            Consistency::Any => "any",
        }
    }

    /// Returns the level with this name. `bound` applies only to `bounded`.
    pub fn parse(name: &str, bound: Duration) -> Option<Self> {
        let all = [
            Consistency::Linearizable,
            Consistency::Leader,
            Consistency::Bounded(bound),
            Consistency::Any,
        ];
        all.into_iter().find(|level| level.as_str() == name)
    }
}
