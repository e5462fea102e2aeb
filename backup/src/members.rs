//! A client of the members' admin ports. [`Members`] finds the shards, and a [`Shard`] sends each request to a member that serves it.

mod certificates;
mod discovery;
mod error;
mod options;
mod request;
mod shard;
mod stream;

pub use self::{
    discovery::{Member, Members, Topology},
    error::{RequestError, RequestResult},
    options::MemberOptions,
    shard::Shard,
    stream::CopyStream,
};
