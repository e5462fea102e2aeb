//! Reaches a server over the Redis protocol, and reads its values for imports and migrations.

mod pager;
mod requests;
mod server;
pub mod stream;

pub use self::{
    pager::{Page, Pager},
    requests::{Bytes, FIELD_TTL, NO_ARGUMENTS, command, field_ttls, has_field_ttl, parse_score, parse_type},
    server::{Login, RedisServer, Session, TlsFiles},
};
