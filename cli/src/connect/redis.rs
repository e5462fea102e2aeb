//! Reaches a server over the Redis protocol.

mod replies;
mod server;

pub use self::{
    replies::{FIELD_TTL, Info, has_field_ttl, optional, parse_id, required},
    server::{Login, RedisServer, Session, TlsFiles},
};
