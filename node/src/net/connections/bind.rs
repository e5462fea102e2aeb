//! Binds listening sockets. `[::]` listens on both IPv6 and IPv4, or on IPv4 alone if the kernel has no IPv6.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV6},
};

use tokio::net::{TcpListener, TcpSocket};

/// Listens on `host:port`.
pub(crate) async fn bind(address: String) -> io::Result<TcpListener> {
    match address.parse::<SocketAddrV6>() {
        Ok(wildcard) if wildcard.ip().is_unspecified() => or_ipv4(dual_stack(wildcard), wildcard.port()).await,
        _ => TcpListener::bind(address).await,
    }
}

fn dual_stack(address: SocketAddrV6) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    // Override `net.ipv6.bindv6only`.
    rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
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
