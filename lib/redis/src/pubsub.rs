//! The kinds of subscriptions.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicKind {
    Channel,
    Pattern,
    /// A channel of SPUBLISH. These have their own names, which no pattern matches.
    Shard,
}
