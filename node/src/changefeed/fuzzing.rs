//! The parser of the files that keep changes, as a function of any bytes (`crate::fuzzing`).

use bytes::Bytes;

use super::frame::{HEAD, Head, before, write};
use crate::state::Changes;

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("history", history)];

/// A head without its checksum, which is made to fit, and what stands behind it.
fn history(bytes: &[u8]) {
    let _ = before(bytes);
    let Some((head, rest)) = bytes.split_at_checked(HEAD - 4) else {
        return;
    };
    let Some(head) = Head::read(&[&crc32c::crc32c(head).to_be_bytes(), head].concat()) else {
        return;
    };
    let Some(body) = usize::try_from(head.body()).ok().and_then(|length| rest.get(..length)) else {
        return;
    };
    let Some(change) = head.kind.and_then(|kind| head.change(kind, Bytes::copy_from_slice(body))) else {
        return;
    };
    let changes = Changes {
        before: 0,
        after: head.revision,
        time_ms: head.time_ms,
        list: vec![change],
        deleted: Vec::new(),
    };
    let mut written = Vec::new();
    let Ok(()) = write(&changes, &mut Vec::new(), |piece| {
        written.extend_from_slice(piece);
        Ok::<_, std::convert::Infallible>(())
    });
    let again = Head::read(&written[..HEAD]).unwrap();
    let body = Bytes::copy_from_slice(&written[HEAD..HEAD + usize::try_from(again.body()).unwrap()]);
    assert!(again.is_of(&body));
    assert_eq!(again.kind.and_then(|kind| again.change(kind, body)).as_ref(), changes.list.first());
}
