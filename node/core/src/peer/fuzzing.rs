//! Fuzz targets for the parsers of peer input (see `crate::fuzzing`).

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use prost::Message as _;

use super::{
    compression,
    frame::{self, FrameKind},
    hello,
    local_member::PeerInfo,
};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("frame", frame), ("hello", hello), ("packed", compressed)];

/// Parses the input as a stream of frames.
fn frame(bytes: &[u8]) {
    let mut bytes = BytesMut::from(bytes);
    while let Ok(Some((header, body))) = frame::read(&mut bytes) {
        let mut encoded = BytesMut::new();
        frame::write(&mut encoded, &header, &body);
        let read = frame::read(&mut encoded).unwrap().unwrap();
        // The detail of an unknown kind is not preserved.
        assert!(matches!(header.kind, FrameKind::Other(_)) || read == (header, body));
    }
}

fn hello(bytes: &[u8]) {
    let _ = PeerInfo::decode(bytes);
    let read = |mut bytes: &[u8]| hello::read(&mut bytes).now_or_never().unwrap();
    if let Ok(decoded) = read(bytes) {
        assert_eq!(read(&decoded.encode()).as_ref(), Ok(&decoded));
    }
}

/// Decompresses the input, and checks that it round-trips through compression.
fn compressed(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    let _ = compression::decompress(bytes.clone());
    if let Some(compressed) = compression::compress_block(&bytes) {
        assert_eq!(compression::decompress(compressed), Ok(bytes));
    }
}
