//! Accepts, authenticates, forwards and serves connections.

mod forward;
mod login;
mod port;
pub(super) mod server;
mod session;
mod wire;
