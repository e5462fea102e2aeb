//! The bodies of answers. In: bytes, and for large ones their share of the member's memory. Out: a body whose length is known, and which
//! holds that share until the last of its bytes has gone to the socket.
//!
//! A page is made in pieces, so that it never stands in memory twice while it grows, and a piece is freed when it has been sent.

use std::{
    collections::VecDeque,
    convert::Infallible,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    body::Body,
    http::{HeaderValue, header},
    response::Response,
};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use kvfleet_api::Code;
use serde::Serialize;

use crate::{limits::fair_share::Share, protocol::problem::Failure};

/// The bytes of a piece. The first one grows from less: most pages are small.
const PIECE: usize = 64 << 10;
const FIRST: usize = 4 << 10;

/// Bytes that give back their share when the last view of them is dropped.
struct Held<B> {
    bytes: B,
    _share: Arc<Share>,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for Held<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// An answer with a body of this media type.
pub(in crate::http) fn typed(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// A JSON answer.
pub(in crate::http) fn json(value: &impl Serialize) -> Result<Response, Failure> {
    let body = serde_json::to_vec(value).map_err(|error| {
        let detail = format!("the answer cannot be written: {error}; please report this");
        Failure::new(Code::Internal, detail)
    })?;
    Ok(typed("application/json", body.into()))
}

/// A body of these bytes.
pub(in crate::http) fn of(bytes: impl Into<Bytes>, share: Option<Share>) -> Body {
    let bytes = bytes.into();
    match share {
        None => Body::from(bytes),
        Some(share) => Body::from(held(bytes, &Arc::new(share))),
    }
}

/// The same for a part of a body that is sent in parts.
pub(in crate::http) fn part(bytes: Vec<u8>, share: Option<Share>) -> Bytes {
    match share {
        None => Bytes::from(bytes),
        Some(share) => held(bytes, &Arc::new(share)),
    }
}

fn held<B: AsRef<[u8]> + Send + Sync + 'static>(bytes: B, share: &Arc<Share>) -> Bytes {
    Bytes::from_owner(Held {
        bytes,
        _share: Arc::clone(share),
    })
}

/// A body that is being written.
#[derive(Default)]
pub(in crate::http) struct Pieces {
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
    length: u64,
}

impl Pieces {
    /// The bytes written so far.
    pub(in crate::http) fn len(&self) -> u64 {
        self.length
    }

    /// The body of all of it, and of what comes after it; the share is cut down to what both need.
    pub(in crate::http) fn body(self, then: Option<Pieces>, mut share: Share) -> Body {
        let parts = [Some(self), then].into_iter().flatten();
        let (mut written, mut left, mut spare) = (Vec::new(), 0, 0);
        for Pieces { full, last, length } in parts {
            left += length;
            spare += (last.capacity() - last.len()) as u64;
            written.extend(full.into_iter().chain([last]).filter(|piece| !piece.is_empty()));
        }
        share.shrink(left + spare);
        let share = Arc::new(share);
        let pieces: VecDeque<Bytes> = written.into_iter().map(|piece| held(piece, &share)).collect();
        Body::new(Sending { pieces, left })
    }
}

impl io::Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len() == PIECE {
            self.full.push(std::mem::take(&mut self.last));
        }
        let (now, _) = bytes.split_at(bytes.len().min(PIECE - self.last.len()));
        let needed = self.last.len() + now.len();
        if needed > self.last.capacity() {
            let wanted = if self.full.is_empty() {
                (2 * needed).clamp(FIRST, PIECE)
            } else {
                PIECE
            };
            self.last.reserve_exact(wanted - self.last.len());
        }
        self.last.extend_from_slice(now);
        self.length += now.len() as u64;
        Ok(now.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A body of which some pieces are with the socket.
struct Sending {
    pieces: VecDeque<Bytes>,
    left: u64,
}

impl hyper::body::Body for Sending {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = self.pieces.pop_front();
        self.left -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use http_body_util::BodyExt;
    use hyper::body::Body as _;

    use super::*;
    use crate::{limits::fair_share::Shares, state::TenantId};

    #[tokio::test]
    async fn a_page_comes_whole_and_gives_back_its_share_when_it_is_sent() {
        for length in [0, 1, FIRST, PIECE - 1, PIECE, PIECE + 1, 5 * PIECE, 1_000_000] {
            let memory = Shares::new(2 << 20);
            // All of it, so nothing may be held.
            let free = || memory.try_take(TenantId(1), 2 << 20).is_some();
            let text: Vec<u8> = (0..length).map(|number| number as u8).collect();
            let mut pieces = Pieces::default();
            for part in text.chunks(977) {
                pieces.write_all(part).unwrap();
            }
            assert_eq!(pieces.len(), length as u64);
            assert!(pieces.full.iter().chain([&pieces.last]).all(|piece| piece.capacity() <= PIECE));
            let mut body = pieces.body(None, memory.try_take(TenantId(1), 2 << 20).unwrap());
            assert_eq!(body.size_hint().exact(), Some(length as u64));
            let mut sent = Vec::new();
            let mut last = None;
            while let Some(frame) = body.frame().await {
                last = frame.unwrap().into_data().ok();
                sent.extend_from_slice(last.as_ref().unwrap());
            }
            assert_eq!(sent, text);
            drop(body);
            if length > 0 {
                assert!(!free(), "the socket has the last piece still: {length}");
            }
            drop(last);
            assert!(free(), "{length}");
        }
    }
}
