//! Fuzz target for the history frame parser (see `crate::fuzzing`).

use bytes::Bytes;

use super::frame::{FrameHeader, HEADER_BYTES, mark_start, write};
use crate::state::ChangeBatch;

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("history", history)];

/// Treats the input as a header without its checksum, followed by a body. The checksum is computed so that the header is accepted.
fn history(bytes: &[u8]) {
    let _ = mark_start(bytes);
    let Some((header, rest)) = bytes.split_at_checked(HEADER_BYTES - 4) else {
        return;
    };
    let Some(header) = FrameHeader::decode(&[&crc32c::crc32c(header).to_be_bytes(), header].concat()) else {
        return;
    };
    let Some(body) = usize::try_from(header.body_len()).ok().and_then(|length| rest.get(..length)) else {
        return;
    };
    let Some(change) = header
        .kind
        .and_then(|kind| header.decode_change(kind, Bytes::copy_from_slice(body)))
    else {
        return;
    };
    let changes = ChangeBatch {
        before: 0,
        after: header.revision,
        time_ms: header.time_ms,
        changes: vec![change],
        deleted_tenants: Vec::new(),
    };
    let mut written = Vec::new();
    let Ok(()) = write(&changes, &mut Vec::new(), |chunk| {
        written.extend_from_slice(chunk);
        Ok::<_, std::convert::Infallible>(())
    });
    let decoded = FrameHeader::decode(&written[..HEADER_BYTES]).unwrap();
    let body = Bytes::copy_from_slice(&written[HEADER_BYTES..HEADER_BYTES + usize::try_from(decoded.body_len()).unwrap()]);
    assert!(decoded.matches_body(&body));
    assert_eq!(
        decoded.kind.and_then(|kind| decoded.decode_change(kind, body)).as_ref(),
        changes.changes.first()
    );
}
