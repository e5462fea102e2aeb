//! Golden bytes of hellos and frame headers.

use super::*;
use crate::{
    fixtures::assert_golden_file,
    peer::{PeerInfo, PeerRefusal},
};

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
    let mut samples = vec![
        ("hello".to_owned(), hello_of(3, 3).encode()),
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
