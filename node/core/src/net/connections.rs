//! Listening and dialed sockets, with per-port connection limits and load shedding.
//!
//! Each accepted connection gets a [`ConnectionSlot`]. The module is independent of the protocol: the server reports when a request starts
//! and when its response is ready, and the stream shows whether the client reads.
//!
//! A port's connections are limited by its share of the file descriptors ([`descriptors`](crate::runtime::descriptors)), and any client
//! that reaches the port can open one. A full port therefore keeps accepting, and closes its least useful connection instead (see
//! `activity`). A request only updates a few atomics.

mod activity;
mod buffers;
mod limiter;
mod throttle;
mod tracked;
mod watchdog;

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV6},
    os::fd::AsFd,
    time::Duration,
};

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket, TcpStream, ToSocketAddrs};

pub use activity::ConnectionActivity;
pub use activity::WRITE_TIMEOUT;
pub use buffers::limit_buffers;
pub use limiter::{ConnectionLimiter, ConnectionSlot, ConnectionStats};
pub use throttle::{Allowance, RefusalThrottle};
pub use tracked::{StreamedBody, TrackedStream};
pub use watchdog::watchdog;

/// Idle time before TCP keepalive starts probing for a dead peer (power loss, unplugged cable).
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Approximate time after which unanswered probes or unacknowledged data close the connection.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(60);

/// Connections that the kernel queues while others are shed. It is capped by `net.core.somaxconn`.
const BACKLOG: i32 = 4_096;

/// Sets a backlog for connection bursts, and keepalive options to detect dead clients. Accepted connections inherit the options.
pub fn configure_listener(listener: impl AsFd) -> io::Result<()> {
    rustix::net::listen(&listener, BACKLOG)?;
    enable_keepalive(listener)
}

/// Connects to any port of another member, with the keepalive options of a listener.
///
/// During a partition, the other member closes its end, and the notice is lost. Without probes, an idle connection would stay open here.
pub async fn dial_member(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    enable_keepalive(&stream)?;
    Ok(stream)
}

fn enable_keepalive(socket: impl AsFd) -> io::Result<()> {
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
    // macOS lacks this option, and closes the connection after its default number of probes.
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(&socket, u32::try_from(USER_TIMEOUT.as_millis()).unwrap_or(u32::MAX))?;
    Ok(())
}

/// Listens on `host:port`. `[::]` listens on both IPv6 and IPv4, or on IPv4 alone if the kernel has no IPv6.
pub async fn bind(address: String) -> io::Result<TcpListener> {
    match address.parse::<SocketAddrV6>() {
        Ok(wildcard) if wildcard.ip().is_unspecified() => or_ipv4(dual_stack(wildcard), wildcard.port()).await,
        _ => TcpListener::bind(address).await,
    }
}

fn dual_stack(address: SocketAddrV6) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    // Override `net.ipv6.bindv6only`.
    sockopt::set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::V6(address))?;
    socket.listen(1_024)
}

/// Falls back to IPv4, unless the port is in use: half of the clients would then reach the other process.
async fn or_ipv4(bound: io::Result<TcpListener>, port: u16) -> io::Result<TcpListener> {
    match bound {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
        bound => bound,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv6Addr, TcpStream};

    use rustix::io::Errno;

    use super::*;

    #[tokio::test]
    async fn wildcard_accepts_every_available_address_family() {
        let listener = bind("[::]:0".to_owned()).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6);
    }

    #[tokio::test]
    async fn falls_back_to_ipv4_unless_the_port_is_in_use() {
        let listener = or_ipv4(Err(Errno::AFNOSUPPORT.into()), 0).await.unwrap();
        assert!(listener.local_addr().unwrap().is_ipv4());
        assert!(or_ipv4(Err(Errno::ADDRINUSE.into()), 0).await.is_err());
    }
}
