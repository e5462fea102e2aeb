//! Tests of frames: the golden bytes of hellos and headers, and frames from newer versions and from other shards.

use ::bytes::BufMut;

use super::*;
use crate::{
    fixtures::assert_golden_file,
    peer::{CallError, Lane, PeerInfo, PeerRefusal},
};

async fn connect(net: &TestNetwork, member: &Transport) -> RawConnection {
    let mut conn = net.dial(member).await;
    conn.greet(3, 3).await;
    conn
}

fn address_of(transport: &Transport, id: u64) -> PeerAddress {
    PeerAddress {
        id,
        address: transport.local_address().unwrap().to_string(),
    }
}

#[tokio::test]
async fn unknown_frames_are_refused_without_closing_the_connection() {
    let (net, member) = member().await;
    let mut conn = connect(&net, &member).await;
    let kind = FrameHeader {
        kind: FrameKind::Other(77),
        ..header(RpcMethod::Vote, 2)
    };
    conn.send_request(RpcMethod::Unknown(200), 1).await;
    conn.send(&frame_of(&kind, b"body")).await;
    let mut detail = frame_of(&header(RpcMethod::Vote, 3), b"body");
    detail[7] = 0x80;
    conn.send(&detail).await;
    for request in 1..=3 {
        let (response, _) = conn.read_frame().await;
        assert_eq!(
            (response.kind, response.request_id),
            (FrameKind::Refusal(PeerRefusal::Unknown), request)
        );
    }
    conn.send_request(RpcMethod::Vote, 4).await;
    let (response, body) = conn.read_frame().await;
    assert_eq!(
        (response.kind, response.request_id, body.as_ref()),
        (FrameKind::Response, 4, &b"body"[..])
    );

    let client = net.member(REMOTE, 0).await;
    let peer = address_of(&member, LOCAL);
    let call = client.call(&peer, Lane::Calls, RpcMethod::Unknown(200), Bytes::new(), deadline());
    let error = call.await.unwrap_err();
    assert!(matches!(error, CallError::Refused { .. }), "{error:?}");
    let expected = "member 17 refused: the peer's version does not support this call: upgrade it";
    assert_eq!(error.to_string(), expected);
}

#[tokio::test]
async fn extra_header_bytes_are_skipped() {
    let (net, member) = member().await;
    let mut conn = connect(&net, &member).await;
    let plain = frame_of(&header(RpcMethod::Vote, 9), b"body");
    let (head, body) = plain.split_at(frame::LENGTH_BYTES + frame::HEADER_BYTES);
    let mut longer = BytesMut::new();
    longer.put_u32(u32::try_from(plain.len() - 4 + 5).unwrap());
    longer.put_slice(&head[4..8]);
    longer.put_u16(u16::try_from(frame::HEADER_BYTES + 5).unwrap());
    longer.put_slice(&head[10..]);
    longer.put_slice(b"later");
    longer.put_slice(body);
    conn.send(&longer).await;
    let (response, body) = conn.read_frame().await;
    assert_eq!(
        (response.kind, response.request_id, body.as_ref()),
        (FrameKind::Response, 9, &b"body"[..])
    );
}

#[tokio::test]
async fn truncated_frame_gets_no_response() {
    let (net, member) = member().await;
    let mut conn = connect(&net, &member).await;
    let whole = frame_of(&header(RpcMethod::Vote, 9), b"body");
    conn.send(&whole[..whole.len() - 1]).await;
    conn.stream.shutdown().await.unwrap();
    assert!(conn.is_closed().await, "a partial request got a response");
}

#[tokio::test]
async fn frame_from_another_shard_is_refused() {
    let (net, member) = member().await;
    let foreign = net.member(REMOTE, 3).await;
    for method in [
        RpcMethod::Ping,
        RpcMethod::Vote,
        RpcMethod::Append,
        RpcMethod::Forward,
        RpcMethod::Identify,
    ] {
        let response = foreign
            .call(&address_of(&member, LOCAL), Lane::Calls, method, Bytes::new(), deadline())
            .await;
        let refusal = PeerRefusal::OtherShard;
        assert_eq!(response, Err(CallError::Refused { target: LOCAL, refusal }), "{method:?}");
    }
    assert_eq!(member.election_timeout_of(REMOTE), None, "another shard's member is not recorded");
    // A member of the same shard is served.
    let same_shard = net.member(REMOTE, 0).await;
    let peer = address_of(&member, LOCAL);
    let body = Bytes::from_static(b"v");
    let response = same_shard.call(&peer, Lane::Calls, RpcMethod::Vote, body, deadline()).await;
    assert_eq!(response.unwrap().as_ref(), b"v");
    assert!(member.election_timeout_of(REMOTE).is_some() && same_shard.election_timeout_of(LOCAL).is_some());
}

#[tokio::test]
async fn identify_reports_a_shard_mismatch() {
    let (net, member) = member().await;
    let foreign = net.member(REMOTE, 3).await;
    let address = foreign.local_address().unwrap().to_string();
    let error = member.identify(&address, deadline()).await.unwrap_err();
    let expected =
        format!("m22 at {address} belongs to shard 3, but this member belongs to shard 0: give the address of a member of this shard");
    assert_eq!(error.to_string(), expected);
    let info = net.member(0x33, 3).await.identify(&address, deadline()).await.unwrap();
    assert_eq!((info.id, info.shard, info.blank), (REMOTE, 3, true));
    assert_eq!(info.levels, levels(10));
}

#[tokio::test]
async fn response_from_another_shard_is_rejected() {
    let (net, member) = member().await;
    for (shard, is_accepted) in [(0, true), (3, false)] {
        let (peer, mut accepted) = net.listen().await;
        tokio::spawn(async move {
            let mut conn = accepted.recv().await.unwrap();
            conn.greet(3, 3).await;
            let (request, _) = conn.read_frame().await;
            let response = FrameHeader {
                kind: FrameKind::Response,
                shard,
                target: 0,
                ..header(request.method, request.request_id)
            };
            conn.send(&frame_of(&response, b"yes")).await;
            conn.is_closed().await;
        });
        let response = member.call(&peer, Lane::Calls, RpcMethod::Vote, Bytes::new(), deadline()).await;
        if is_accepted {
            assert_eq!(response.unwrap().as_ref(), b"yes");
        } else {
            let reason = "member 34 of shard 3 responded on a connection for shard 0".to_owned();
            assert_eq!(response, Err(CallError::Disconnected { target: REMOTE, reason }));
        }
    }
}

#[test]
fn golden_frames_are_unchanged() {
    let response = FrameHeader {
        kind: FrameKind::Response,
        compressed: true,
        ..header(RpcMethod::Vote, 6)
    };
    let refusal = |refusal| FrameHeader {
        kind: FrameKind::Refusal(refusal),
        ..header(RpcMethod::Vote, 6)
    };
    let lost = FrameHeader {
        kind: FrameKind::Lost,
        ..header(RpcMethod::Vote, 6)
    };
    let info = PeerInfo {
        id: 7,
        name: "m".to_owned(),
        blank: true,
        shard: 3,
        levels: levels(2),
        version: "1.2.3".to_owned(),
    };
    let hello = Hello {
        levels: levels(7),
        ..hello_of(3, 3)
    };
    let with_timeout = Hello {
        election_timeout_ms: 900,
        ..hello.clone()
    };
    let mut samples = vec![
        ("hello".to_owned(), hello.encode()),
        ("hello with an election timeout".to_owned(), with_timeout.encode()),
        ("identified".to_owned(), prost::Message::encode_to_vec(&info).into()),
        (
            "frame request".to_owned(),
            frame_of(&header(RpcMethod::Append, 6), b"body").freeze(),
        ),
        ("frame answer, packed".to_owned(), frame_of(&response, b"body").freeze()),
        ("frame lost".to_owned(), frame_of(&lost, b"").freeze()),
    ];
    let refusals = [
        PeerRefusal::NotMe,
        PeerRefusal::OtherCluster,
        PeerRefusal::Closed,
        PeerRefusal::Malformed,
        PeerRefusal::TooLarge,
        PeerRefusal::Quarantined,
        PeerRefusal::OtherShard,
        PeerRefusal::Unknown,
        PeerRefusal::Other(200),
    ];
    for reason in refusals {
        let bytes = frame_of(&refusal(reason), b"");
        assert_eq!(frame::read(&mut bytes.clone()).unwrap().unwrap().0, refusal(reason));
        samples.push((format!("frame refusal {reason:?}"), bytes.freeze()));
    }
    assert_golden_file(
        "tests/golden/frames.txt",
        samples.iter().map(|(name, bytes)| (name.as_str(), bytes.as_ref())),
    );
}
