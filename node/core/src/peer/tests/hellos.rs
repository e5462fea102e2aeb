//! Tests of the hello exchange, and of dialing the source of a hello while the member's name still resolves to its previous address.

use futures::{FutureExt, StreamExt};
use prost::Message as _;
use tokio::net::TcpSocket;

use super::*;
use crate::{
    peer::{CallError, Lane, hello::Greeter},
    state::Level,
};

async fn wait_for_refusals(member: &Transport, count: u64) {
    let until = deadline();
    while member.refused_hellos() < count {
        assert!(Instant::now() < until, "timed out waiting for {count} refusals");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Covers a peer with only older formats and one with only newer formats, on either end of the connection.
#[tokio::test]
async fn without_a_common_format_the_connection_is_refused() {
    let (net, member) = member().await;
    let mut refused = 0;
    for (lowest, highest, upgrade) in [(1, 2, "upgrade m22"), (4, 9, "upgrade m11")] {
        let mut conn = net.dial(&member).await;
        let hello = conn.greet(lowest, highest).await;
        assert_eq!((hello.lowest, hello.highest), (3, 3), "the member still sends its own formats");
        assert!(conn.is_closed().await);
        refused += 1;
        wait_for_refusals(&member, refused).await;

        let (peer, mut accepted) = net.listen().await;
        let fake_peer = tokio::spawn(async move {
            let mut conn = accepted.recv().await.unwrap();
            conn.greet(lowest, highest).await;
            assert!(conn.is_closed().await);
        });
        let response = member.call(&peer, Lane::Calls, RpcMethod::Ping, Bytes::new(), deadline()).await;
        let Err(CallError::Unreachable { reason, .. }) = response else {
            panic!("{response:?}")
        };
        let formats = format!("speaks the wire formats {lowest} to {highest}, and member m11");
        assert!(reason.contains(&formats) && reason.contains("3 to 3"), "{reason}");
        assert!(reason.ends_with(upgrade), "{reason}");
        fake_peer.await.unwrap();
        refused += 1;
        wait_for_refusals(&member, refused).await;
    }
}

#[tokio::test]
async fn peer_below_the_floor_is_refused() {
    let (net, member) = member().await;
    let hello = |highest| {
        let hello = Hello {
            levels: levels(highest),
            ..hello_of(3, 3)
        };
        hello.encode()
    };

    let mut conn = net.dial(&member).await;
    conn.send(&hello(Level::FLOOR.0)).await;
    conn.send_request(RpcMethod::Ping, 5).await;
    conn.read_hello().await;
    assert_eq!(conn.read_frame().await.0.kind, FrameKind::Response);

    let below = hello(Level::FLOOR.0 - 1);
    let mut conn = net.dial(&member).await;
    conn.send(&below).await;
    conn.read_hello().await;
    wait_for_refusals(&member, 1).await;
    assert!(conn.is_closed().await);

    let (peer, mut accepted) = net.listen().await;
    let fake_peer = tokio::spawn(async move {
        let mut conn = accepted.recv().await.unwrap();
        conn.send(&below).await;
        conn.read_hello().await;
        assert!(conn.is_closed().await);
    });
    let response = member.call(&peer, Lane::Calls, RpcMethod::Ping, Bytes::new(), deadline()).await;
    let Err(CallError::Unreachable { reason, .. }) = response else {
        panic!("{response:?}")
    };
    let expected = "member m22 (version 9.9.9) supports feature levels up to 9, and this release needs level 10: run release 0.7.0";
    assert!(reason.contains(expected), "{reason}");
    fake_peer.await.unwrap();
}

#[tokio::test]
async fn newest_common_format_is_used_and_the_election_timeout_is_recorded() {
    let (net, member) = member().await;
    assert_eq!(member.election_timeout_of(REMOTE), None);
    let mut conn = net.dial(&member).await;
    let hello = conn.greet(1, 9).await;
    assert_eq!((hello.sender, hello.shard, hello.levels), (LOCAL, 0, levels(10)));
    conn.send_request(RpcMethod::Ping, 5).await;
    let (response, _) = conn.read_frame().await;
    assert_eq!((response.format, response.kind, response.request_id), (3, FrameKind::Response, 5));
    // Like release 0.7.0, the scripted peer announces no election timeout.
    assert_eq!(member.election_timeout_of(REMOTE), Some(Duration::ZERO));
    assert_eq!(hello.election_timeout_ms, 900);
    // The peer reconnects with another version.
    let mut conn = net.dial(&member).await;
    let newer = Hello {
        election_timeout_ms: 5,
        ..hello_of(3, 3)
    };
    conn.send(&newer.encode()).await;
    conn.send_request(RpcMethod::Ping, 6).await;
    conn.read_hello().await;
    conn.read_frame().await;
    assert_eq!(member.election_timeout_of(REMOTE), Some(Duration::from_millis(5)));
    assert_eq!(member.refused_hellos(), 0);
}

#[tokio::test]
async fn unknown_hello_fields_are_skipped() {
    let (net, member) = member().await;
    let mut conn = net.dial(&member).await;
    let mut message = hello_of(3, 3).encode_to_vec();
    // Field 1000, a string.
    message.extend(b"\xc2\x3e\x04more");
    let length = u16::try_from(message.len()).unwrap().to_be_bytes();
    conn.send(&[&b"kvhi"[..], &length, &message].concat()).await;
    conn.read_hello().await;
    conn.send_request(RpcMethod::Ping, 5).await;
    assert_eq!(conn.read_frame().await.0.kind, FrameKind::Response);
}

/// The inputs are the first frame of release 0.1.0, an oversized hello, and an undecodable one.
#[tokio::test]
async fn invalid_hello_is_refused() {
    let (net, member) = member().await;
    let inputs: [&[u8]; 3] = [&[0, 0, 0, 68, 2, 1, 0, 0, 0, 0, 0, 0], b"kvhi\xff\xff", b"kvhi\x00\x03\x0a\xff\xff"];
    for (index, bytes) in inputs.into_iter().enumerate() {
        let mut conn = net.dial(&member).await;
        conn.send(bytes).await;
        conn.read_hello().await;
        assert!(conn.is_closed().await, "{bytes:?}");
        wait_for_refusals(&member, index as u64 + 1).await;
    }
}

/// Time can be paused, because the stream is in memory.
#[tokio::test(start_paused = true)]
async fn missing_hello_times_out() {
    let greeter = Greeter::new(hello_of(3, 3));
    let (mut near, _far) = tokio::io::duplex(1 << 10);
    let started = Instant::now();
    let error = greeter.greet(&mut near).await.unwrap_err();
    assert_eq!((error, started.elapsed()), (hello::HelloError::TimedOut, hello::HELLO_TIMEOUT));
    assert_eq!(greeter.refused(), 1);
}

#[tokio::test]
async fn silent_client_is_disconnected() {
    let (net, member) = member().await;
    let mut conn = net.dial(&member).await;
    conn.read_hello().await;
    let started = Instant::now();
    assert!(conn.is_closed().await);
    crate::time_limit::check("disconnect of a silent caller", started.elapsed(), 2 * hello::HELLO_TIMEOUT);
    wait_for_refusals(&member, 1).await;
}

#[tokio::test]
async fn hello_from_another_cluster_is_refused() {
    let (net, member) = member().await;
    let mut conn = net.dial(&member).await;
    let foreign = Hello {
        cluster: Bytes::from_static(&[7; 16]),
        ..hello_of(3, 3)
    };
    conn.send(&foreign.encode()).await;
    conn.read_hello().await;
    assert!(conn.is_closed().await);
    wait_for_refusals(&member, 1).await;
}

/// An incompatible member dials ten times per second.
#[test]
fn refusal_is_logged_once_per_member_until_it_changes() {
    let greeter = Greeter::new(hello_of(3, 3));
    let is_logged = |hello: Hello| {
        let format = greeter.negotiate(&hello);
        greeter.remember(hello, format.err())
    };
    assert!(is_logged(hello_of(1, 2)), "the first refusal is logged");
    for _ in 0..100 {
        assert!(!is_logged(hello_of(1, 2)), "a repeated refusal is not logged");
    }
    assert!(is_logged(hello_of(1, 1)), "a different refusal is logged");
    assert!(!is_logged(hello_of(3, 4)), "a compatible hello is not logged");
    assert!(is_logged(hello_of(1, 1)), "a refusal after a success is logged");
    assert_eq!(greeter.refused(), 103);
    // The number of recorded peers is bounded.
    for sender in 1..1_000 {
        is_logged(Hello { sender, ..hello_of(3, 3) });
    }
    assert!(greeter.election_timeout_of(1).is_none() && greeter.election_timeout_of(999).is_some());
}

#[test]
fn hello_stream_yields_only_later_hellos_of_its_member() {
    let greeter = Greeter::new(hello_of(3, 3));
    let receive = |sender| greeter.remember(Hello { sender, ..hello_of(3, 3) }, None);
    receive(REMOTE);
    let mut hellos = greeter.hellos_of(REMOTE).boxed();
    receive(REMOTE + 1);
    assert_eq!(hellos.next().now_or_never(), None);
    receive(REMOTE);
    assert_eq!(hellos.next().now_or_never(), Some(Some(())));
}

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
    while member.election_timeout_of(REMOTE).is_none() {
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
