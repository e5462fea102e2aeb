//! The Redis port (docs/internals/adr/0063).
//!
//! `server` accepts a connection, and `login` reads up to its AUTH. A member that does not lead the tenant's shard then copies bytes to
//! the leader (`forward`). There a `session` passes the commands to the tenant's `executor`, which runs those of all connections in a
//! `round` on an `overlay`, and commits the round as one write. The crate `kvfleet-redis` has the protocol and the data commands.

mod blocked;
mod channels;
mod executor;
mod flush;
mod forward;
mod job;
mod keyspace;
mod login;
mod outcome;
mod overlay;
mod port;
mod retained;
mod round;
mod server;
mod session;
mod unit;
mod watches;
mod wire;

pub use server::{RedisServer, serve};
