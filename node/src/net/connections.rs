//! Who is connected to a port, and who has to go when it is full.
//!
//! In: accepted connections, and what happens on them. Out: a [`ConnectionSlot`] for each, after another one was let go if there was none left. Absent:
//! protocols; a port says when a request begins and when it is answered, the stream itself shows whether the client reads.
//!
//! A port's connections are bounded by its share of the process's descriptors ([`descriptors`](crate::runtime::descriptors)), and any client that
//! reaches the port can open one. So a full port never shuts its door: it lets the connection go that is of least use (`activity`). Nothing of
//! it is paid for by requests: they change two words of their own connection, and only a full port looks at all of them.

mod activity;
mod bind;
mod limiter;
mod tracked_stream;

use std::{io, os::fd::AsFd, time::Duration};

pub use activity::ConnectionActivity;
pub(crate) use bind::bind;
pub use limiter::{ConnectionLimiter, ConnectionSlot, ConnectionStats};
pub(crate) use tracked_stream::TrackedStream;

/// A client that has vanished (its machine lost power, a cable was pulled) is asked for after so much silence, …
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// … this often, …
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// … and given up when it does not answer, or does not confirm what it was sent, for about this long in all.
const USER_TIMEOUT: Duration = Duration::from_secs(60);

/// Connections that wait in the kernel while others are let go; it takes no more than `net.core.somaxconn`.
const BACKLOG: i32 = 4_096;

/// Lets the kernel keep a burst of new clients, and find out about those that are gone without a word. Accepted connections have the listener's
/// options.
///
/// # Errors
/// When the socket takes none of them.
pub(crate) fn configure_listener(listener: impl AsFd) -> io::Result<()> {
    use rustix::net::sockopt;
    let listener = listener.as_fd();
    rustix::net::listen(listener, BACKLOG)?;
    sockopt::set_socket_keepalive(listener, true)?;
    sockopt::set_tcp_keepidle(listener, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(listener, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_user_timeout(listener, u32::try_from(USER_TIMEOUT.as_millis()).unwrap_or(u32::MAX))?;
    Ok(())
}
