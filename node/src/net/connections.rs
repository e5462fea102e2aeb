//! Per-port connection limits and load shedding.
//!
//! Each accepted connection gets a [`ConnectionSlot`]. The module is independent of the protocol: the server reports when a request starts
//! and when its response is ready, and the stream shows whether the client reads.
//!
//! A port's connections are limited by its share of the file descriptors ([`descriptors`](crate::runtime::descriptors)), and any client
//! that reaches the port can open one. A full port therefore keeps accepting, and closes its least useful connection instead (see
//! `activity`). A request only updates a few atomics. All connections are scanned only when the port is full.

mod activity;
mod bind;
mod limiter;
mod throttle;
mod tracked;

use std::{io, os::fd::AsFd, time::Duration};

pub use activity::ConnectionActivity;
pub(crate) use activity::WRITE_TIMEOUT;
pub(crate) use bind::bind;
pub use limiter::{ConnectionLimiter, ConnectionSlot, ConnectionStats};
pub(crate) use throttle::{Allowance, RefusalThrottle};
pub(crate) use tracked::{StreamedBody, TrackedStream};

/// Idle time before TCP keepalive starts probing for a dead client (power loss, unplugged cable).
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Approximate time after which unanswered probes or unacknowledged data close the connection.
const USER_TIMEOUT: Duration = Duration::from_secs(60);

/// Connections that the kernel queues while others are shed. It is capped by `net.core.somaxconn`.
const BACKLOG: i32 = 4_096;

/// Sets a backlog for connection bursts, and keepalive options to detect dead clients. Accepted connections inherit the options.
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
