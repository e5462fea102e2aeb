//! The data port: the REST API over HTTP/1.1, and with TLS also over HTTP/2.
//!
//! A handler parses strictly, has the caller authenticated by `auth` and admitted by `app`, calls `app` and maps the result. Storage,
//! consensus and the rules about limits stay out of this layer.
//!
//! Paths are matched as sent, because axum's router would normalize them: a key keeps its double slashes, dot segments and trailing
//! slashes, and `%2F` in it is a slash. So a single handler takes every request, and `route` lists the resources.

mod connection;
mod fallback;
mod handle;
mod request;
mod resource;
mod response;
mod route;
mod scheduled;
mod server;
#[cfg(test)]
mod tests;

pub use server::{Server, serve, serve_with_tls};
#[cfg(any(test, fuzzing))]
pub(crate) use {request::fuzzing, resource::accounts::fuzzing as account_fuzzing};
