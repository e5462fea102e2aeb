//! Compressed answers. In: an answer, and what its caller accepts. Out: the same, compressed where that pays; else as it was. Absent: feeds and
//! other bodies whose length is not known: what waits in an encoder would come late.
//!
//! A small body is compressed at once. A large one is compressed as the socket takes it, a step at a time, in memory of its tenant; when there
//! is none, it goes out as it is.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    body::{Body, HttpBody},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use flate2::{Compress, Compression, FlushCompress, Status};
use http_body_util::BodyExt;
use hyper::body::Frame;
use zstd_safe::{CCtx, CParameter, InBuffer, OutBuffer, zstd_sys::ZSTD_EndDirective};

use crate::{
    app::{FREE_BYTES, Memory},
    http::request::{coding::Coding, kind::media_type},
    limits::fair_share::Share,
};

/// What is shorter fits into one packet as it is.
const SHORTEST: u64 = 1 << 10;

/// How much is compressed before others have their turn: less than a millisecond's work.
const STEP: usize = 64 << 10;

/// What an encoder takes, with what stands in it: tables, a window of at most 128 KiB, a step before and after.
const ENCODER_BYTES: u64 = 1 << 20;

/// The window of zstd, as a power of two. A larger one gains little on pages, and every answer under way has one.
const ZSTD_WINDOW: u32 = 17;

/// Compresses an answer if its caller wants that and it pays. `memory` is that of the tenant, if the answer is one's.
pub(in crate::http) async fn compress(headers: &HeaderMap, response: Response, memory: Option<Memory<'_>>) -> Response {
    let length = response.body().size_hint().exact().filter(|length| *length >= SHORTEST);
    let (Some(length), true) = (length, is_compressible(&response)) else {
        return response;
    };
    let Some(coding) = Coding::of_answer(headers) else {
        return response;
    };
    let (mut head, body) = response.into_parts();
    let compressed = if length <= FREE_BYTES {
        at_once(coding, body).await
    } else {
        match memory.and_then(|memory| memory.try_take(ENCODER_BYTES)) {
            Some(share) => Ok(Body::new(Compressed::new(coding, body, share))),
            None => Err(body),
        }
    };
    let body = match compressed {
        Ok(body) => {
            tell(coding, &mut head.headers);
            body
        }
        Err(body) => body,
    };
    Response::from_parts(head, body)
}

/// Says that the body is compressed, and that other callers get another one.
pub(in crate::http) fn tell(coding: Coding, headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    headers.entry(header::VARY).or_insert(HeaderValue::from_static("accept-encoding"));
}

/// Text, and not compressed already.
fn is_compressible(response: &Response) -> bool {
    let headers = response.headers();
    let whole = matches!(response.status(), StatusCode::OK | StatusCode::MULTI_STATUS);
    if !whole || headers.contains_key(header::CONTENT_ENCODING) {
        return false;
    }
    let media = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .map(media_type);
    media.is_some_and(|media| {
        media.starts_with("text/")
            || ["+json", "+xml"].iter().any(|suffix| media.ends_with(suffix))
            || matches!(
                media.as_str(),
                "application/json" | "application/xml" | "application/javascript" | "application/yaml" | "application/x-ndjson"
            )
    })
}

/// The whole of a small body; or the body as it was, if it does not become shorter.
async fn at_once(coding: Coding, body: Body) -> Result<Body, Body> {
    let Ok(plain) = body.collect().await else {
        // Bodies of a known length stand in memory.
        return Err(Body::empty());
    };
    let plain = plain.to_bytes();
    match whole(coding, &plain).filter(|compressed| compressed.len() < plain.len()) {
        Some(compressed) => Ok(compressed.into()),
        None => Err(plain.into()),
    }
}

/// All of it, compressed; none when there is no memory for that.
pub(in crate::http) fn whole(coding: Coding, plain: &[u8]) -> Option<Bytes> {
    let mut compressed = Vec::with_capacity(plain.len() / 2);
    Encoder::new(coding, plain.len())?.push(plain, End::Yes, &mut compressed)?;
    compressed.shrink_to_fit();
    Some(compressed.into())
}

/// Whether more comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    No,
    Yes,
}

enum Encoder {
    Gzip(Compress),
    Zstd(CCtx<'static>),
}

impl Encoder {
    /// For a body of this length. None when there is no memory for it.
    fn new(coding: Coding, length: usize) -> Option<Self> {
        Some(match coding {
            // Of a page of JSON, level 2 leaves 13% at 80 MB/s on a small machine, level 1 18% at 100, the usual 6 12% at 30; zstd 11% at 230.
            Coding::Gzip => Encoder::Gzip(Compress::new_gzip(Compression::new(2), 15)),
            Coding::Zstd => {
                let mut context = CCtx::try_create()?;
                context.set_parameter(CParameter::CompressionLevel(1)).ok()?;
                context.set_parameter(CParameter::WindowLog(ZSTD_WINDOW)).ok()?;
                // With it, tables are no larger than the body needs.
                context.set_pledged_src_size(Some(length as u64)).ok()?;
                Encoder::Zstd(context)
            }
        })
    }

    /// Appends what comes of these bytes, if anything yet. None when the library fails.
    fn push(&mut self, bytes: &[u8], end: End, output: &mut Vec<u8>) -> Option<()> {
        let mut left = bytes;
        loop {
            output.reserve(bytes.len() / 4 + 256);
            let (taken, done) = match self {
                Encoder::Gzip(stream) => {
                    let before = stream.total_in();
                    let flush = if end == End::Yes {
                        FlushCompress::Finish
                    } else {
                        FlushCompress::None
                    };
                    let status = stream.compress_vec(left, output, flush).ok()?;
                    let taken = usize::try_from(stream.total_in() - before).ok()?;
                    (taken, status == Status::StreamEnd || (end == End::No && taken == left.len()))
                }
                Encoder::Zstd(context) => {
                    let directive = if end == End::Yes {
                        ZSTD_EndDirective::ZSTD_e_end
                    } else {
                        ZSTD_EndDirective::ZSTD_e_continue
                    };
                    let (filled, mut from) = (output.len(), InBuffer::around(left));
                    let mut to = OutBuffer::around_pos(output, filled);
                    let remaining = context.compress_stream2(&mut to, &mut from, directive).ok()?;
                    let taken = from.pos();
                    (taken, if end == End::Yes { remaining == 0 } else { taken == left.len() })
                }
            };
            left = left.get(taken..)?;
            if done {
                return Some(());
            }
        }
    }
}

/// A large body that is compressed as it is sent.
struct Compressed {
    body: Body,
    /// What was taken from the body and not compressed yet.
    rest: Bytes,
    /// Made with the first step: the answer to a HEAD has none.
    encoder: Option<Encoder>,
    coding: Coding,
    length: usize,
    ended: bool,
    _share: Share,
}

impl Compressed {
    fn new(coding: Coding, body: Body, share: Share) -> Self {
        Compressed {
            length: usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX),
            body,
            rest: Bytes::new(),
            encoder: None,
            coding,
            ended: false,
            _share: share,
        }
    }

    fn step(&mut self, end: End) -> Option<Vec<u8>> {
        let now = self.rest.split_to(self.rest.len().min(STEP));
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            none => none.insert(Encoder::new(self.coding, self.length)?),
        };
        let mut output = Vec::new();
        encoder.push(&now, end, &mut output)?;
        Some(output)
    }
}

impl HttpBody for Compressed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => self.ended = true,
            }
        }
        let end = if self.ended { End::Yes } else { End::No };
        let Some(output) = self.step(end) else {
            // The client sees that the answer breaks off.
            return Poll::Ready(Some(Err(axum::Error::new("the answer could not be compressed"))));
        };
        if output.is_empty() {
            // The encoder keeps it for now. Others have their turn before the next step.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Some(Ok(Frame::data(output.into()))))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::{limits::fair_share::Shares, state::TenantId};

    fn answer(media: &'static str, body: impl Into<Body>) -> Response {
        let mut response = Response::new(body.into());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media));
        response
    }

    fn accepts(codings: &'static str) -> HeaderMap {
        [(header::ACCEPT_ENCODING, HeaderValue::from_static(codings))].into_iter().collect()
    }

    fn text(length: usize) -> Vec<u8> {
        let words = ["{\"key\":\"orders/", "\",\"kind\":\"json\",", "\"revision\":"];
        let numbers = (0u64..).map(|number| format!("{}{}", words[number as usize % 3], number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40));
        numbers.flat_map(String::into_bytes).take(length).collect()
    }

    fn plain(coding: &str, bytes: &[u8]) -> Vec<u8> {
        let mut plain = Vec::new();
        match coding {
            "gzip" => drop(flate2::read::GzDecoder::new(bytes).read_to_end(&mut plain).unwrap()),
            _ => {
                plain.reserve(20 << 20);
                zstd_safe::decompress(&mut plain, bytes).unwrap();
            }
        }
        plain
    }

    #[tokio::test]
    async fn text_is_compressed_whatever_its_length() {
        let memory = Shares::new(8 << 20);
        let waiting = Shares::new(1);
        for coding in ["gzip", "zstd"] {
            for length in [1_024, 5_000, 16 << 10, (16 << 10) + 1, STEP, STEP + 1, 3_000_000] {
                let text = text(length);
                let tenant = Memory::new(&memory, &waiting, TenantId(1));
                let response = compress(&accepts(coding), answer("application/json", text.clone()), Some(tenant)).await;
                assert_eq!(response.headers()[header::CONTENT_ENCODING], coding, "{length}");
                assert_eq!(response.headers()[header::VARY], "accept-encoding");
                assert_eq!(memory.held() > 0, length > 16 << 10, "{length}");
                let sent = response.into_body().collect().await.unwrap().to_bytes();
                assert!(sent.len() < text.len() * 3 / 4, "{coding} {length}: {}", sent.len());
                assert!(plain(coding, &sent) == text, "{coding} {length}");
                assert_eq!(memory.held(), 0);
            }
        }
    }

    #[tokio::test]
    async fn what_does_not_pay_goes_as_it_is() {
        let (memory, waiting) = (Shares::new(8 << 20), Shares::new(1));
        let tenant = Memory::new(&memory, &waiting, TenantId(1));
        let random: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(4_096).collect();
        for (media, body, codings) in [
            ("text/plain", text(1_023), "gzip"),
            ("image/png", text(5_000), "gzip"),
            ("application/octet-stream", text(5_000), "gzip"),
            ("text/plain", text(5_000), "br"),
            ("text/plain", random, "gzip"),
        ] {
            let response = compress(&accepts(codings), answer(media, body.clone()), Some(tenant)).await;
            assert!(!response.headers().contains_key(header::CONTENT_ENCODING), "{media} {codings}");
            assert!(response.into_body().collect().await.unwrap().to_bytes() == body);
        }
        // A body whose length is not known is a feed, or an export.
        let feed = Body::from_stream(futures::stream::iter([Ok::<_, std::io::Error>(Bytes::from(text(5_000)))]));
        let response = compress(&accepts("gzip"), answer("text/event-stream", feed), Some(tenant)).await;
        assert!(response.headers().get(header::VARY).is_none());
        // Without memory for an encoder.
        let small = Shares::new(ENCODER_BYTES - 1);
        let tenant = Memory::new(&small, &waiting, TenantId(1));
        let response = compress(&accepts("gzip"), answer("text/plain", text(100_000)), Some(tenant)).await;
        assert!(!response.headers().contains_key(header::CONTENT_ENCODING));
    }
}
