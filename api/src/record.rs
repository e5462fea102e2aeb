//! What a call of the data port says of a record, by the names that travel in its query and headers.

use std::time::Duration;

macro_rules! string_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$about])* $variant,)* }

        impl $name {
            /// Every one.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// As it travels.
            pub const fn as_str(self) -> &'static str { match self { $(Self::$variant => $text,)* } }

            /// The one of this name.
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
        /// Anything.
        Bytes = "bytes",
        /// A whole number of 64 bits, as its digits.
        Counter = "counter",
        /// Strings in an order, as a JSON array.
        List = "list",
    }
}

string_enum! {
    /// When a write is answered: `ack=`.
    #[derive(Default)]
    Ack {
        /// A majority of the members has it on disk.
        #[default]
        Quorum = "quorum",
        /// Besides, every voting member has applied it.
        All = "all",
    }
}

/// How fresh a read must be: `consistency=`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// It sees every write that was acknowledged, by any member, before it began.
    #[default]
    Linearizable,
    /// The same, by the leader's lease: unless the members' monotonic clocks run at very different speeds.
    Leader,
    /// It sees every write that was acknowledged longer ago than this (`max_staleness=`) before it began, or is refused as `too-stale`.
    Bounded(Duration),
    /// It sees what the answering member has applied.
    Any,
}

impl Consistency {
    /// The bound where the caller of `consistency=bounded` gives none: above the time that the election of a leader takes.
    pub const MAX_STALENESS: Duration = Duration::from_secs(5);

    /// As it travels.
    pub const fn as_str(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Leader => "leader",
            Consistency::Bounded(_) => "bounded",
            Consistency::Any => "any",
        }
    }

    /// The one of this name, bounded by `bound`.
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
