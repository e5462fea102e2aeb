//! Calls between the members of a shard, over mutual TLS.
//!
//! In: bodies of bytes for a member, with a deadline; and, from other members, requests for the [`PeerService`] of this one. Out: answers, or
//! an error that says whether the other end can have seen the request. Absent by design: what the bodies mean (`raft` encodes them), and
//! trust in addresses: a certificate of the cluster is needed to be heard at all, and a frame is for the member whose id it names, not
//! for the one that listens at its address.
//!
//! A member keeps up to four connections to each other one, a [`Lane`] each, so that votes and heartbeats never queue behind a large append
//! or a snapshot.
//! Requests on a lane are pipelined; answers come in any order. Every frame carries its sender's clock and the last stamp that it knows
//! ([`ShardClock`]), and the free space of its disk ([`DiskSpace`]). Long bodies travel compressed where that makes them shorter.

mod budget;
mod clock;
mod compression;
mod connection;
mod context;
mod disk_space;
mod error;
mod frame;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod golden;
mod hello;
mod lane;
mod link;
mod listener;
mod local_member;
mod outgoing;
mod service;
mod session;
#[cfg(all(test, tokio_unstable))]
pub(crate) mod simulated;
mod states;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests;
mod tls_dialer;
mod transport;

pub use clock::ShardClock;
pub use compression::Traffic;
pub(crate) use connection::PendingResponse;
pub use disk_space::DiskSpace;
pub use error::{CallError, PeerRefusal};
pub use frame::{MAX_FRAME_BYTES, RpcMethod};
pub use hello::FeatureLevels;
pub use lane::Lane;
pub use link::PeerAddress;
pub use local_member::{PeerInfo, TransportSettings};
pub use service::{PeerRequest, PeerService, Responder};
pub(crate) use session::LOG_STREAM;
pub use states::PeerStates;
pub use transport::{Transport, TransportError};
