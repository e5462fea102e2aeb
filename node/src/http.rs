//! The data port: REST over HTTP/1.1 (docs/api.md).
//!
//! In: connections. Out: answers, each error a problem document. A handler parses strictly, has the caller authenticated by `auth` and
//! admitted by `app`, calls `app` and maps what comes back. Absent by design: storage, consensus, and every rule about limits.
//!
//! The path is read as it was sent, not as axum would take it apart: a key keeps its double slashes, dot segments and trailing slashes,
//! and `%2F` in it is a slash. So there is one handler and no router before it, and `route` is the list of resources.

mod fallback;
mod handle;
mod port;
pub mod relay;
mod request;
mod resource;
mod response;
mod route;
mod server;
#[cfg(test)]
mod tests;
mod time;

pub use port::DataPort;
#[cfg(any(test, fuzzing))]
pub(crate) use request::fuzzing;
pub(crate) use server::watchdog;
pub use server::{Server, ServerAborter, serve, serve_with_members};
