//! Tests of dialing a member whose name still resolves to its previous address.

use std::sync::Arc;

use bytes::Bytes;
use rustls::pki_types::ServerName;
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use super::{Echo, REMOTE, RawConnection, deadline, member, settings};
use crate::peer::{CallError, Lane, PeerAddress, RpcMethod, Transport};

/// Calls `REMOTE` by a name that resolves to 127.0.0.1, after its hello came from 127.0.0.2, where the member `listening` runs.
async fn call_by_stale_name(listening: u64) -> Result<Bytes, CallError> {
    let (net, member) = member().await;
    let moved = Transport::start(settings(listening, 0), "127.0.0.2:0", net.tls()).await.unwrap();
    moved.set_service(Some(Arc::new(Echo)));

    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let tcp = socket.connect(member.local_address().unwrap()).await.unwrap();
    let name = ServerName::try_from("member.kvfleet.invalid").unwrap();
    let mut conn = RawConnection::new(TlsConnector::from(net.tls().client()).connect(name, tcp).await.unwrap().into());
    conn.greet(3, 3).await;
    while member.levels_of(REMOTE).is_none() {
        tokio::task::yield_now().await;
    }

    let peer = PeerAddress {
        id: REMOTE,
        address: format!("localhost:{}", moved.local_address().unwrap().port()),
    };
    member
        .call(&peer, Lane::Calls, RpcMethod::Forward, Bytes::from("ping"), deadline())
        .await
}

#[tokio::test]
async fn a_member_is_dialed_at_the_source_of_its_hello() {
    assert_eq!(call_by_stale_name(REMOTE).await.unwrap(), "ping");
}

/// Behind a proxy or NAT, the source of a hello can be another member's address.
#[tokio::test]
async fn another_member_at_the_source_of_a_hello_is_not_called() {
    let error = call_by_stale_name(0x33).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
}
