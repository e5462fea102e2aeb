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
    app::{TenantMemory, UNTRACKED_BYTES},
    http::request::{coding::Coding, kind::media_type},
    limits::fair_share::Share,
};

/// What is shorter fits into one packet as it is.
const MIN_BYTES: u64 = 1 << 10;

/// How much is compressed before others have their turn: less than a millisecond's work.
const STEP_BYTES: usize = 64 << 10;

/// What an encoder takes, with what stands in it: tables, a window of at most 128 KiB, a step before and after.
const ENCODER_BYTES: u64 = 1 << 20;

/// The window of zstd, as a power of two. A larger one gains little on pages, and every answer under way has one.
const ZSTD_WINDOW_LOG: u32 = 17;

/// Compresses an answer if its caller wants that and it pays. `memory` is that of the tenant, if the answer is one's.
pub(in crate::http) async fn compress(headers: &HeaderMap, response: Response, memory: Option<TenantMemory<'_>>) -> Response {
    let length = response.body().size_hint().exact().filter(|length| *length >= MIN_BYTES);
    let (Some(length), true) = (length, is_compressible(&response)) else {
        return response;
    };
    let Some(coding) = Coding::for_response(headers) else {
        return response;
    };
    let (mut head, body) = response.into_parts();
    let compressed = if length <= UNTRACKED_BYTES {
        compress_small(coding, body).await
    } else {
        match memory.and_then(|memory| memory.try_acquire(ENCODER_BYTES)) {
            Some(share) => Ok(Body::new(CompressedBody::new(coding, body, share))),
            None => Err(body),
        }
    };
    let body = match compressed {
        Ok(body) => {
            set_headers(coding, &mut head.headers);
            body
        }
        Err(body) => body,
    };
    Response::from_parts(head, body)
}

/// Says that the body is compressed, and that other callers get another one.
pub(in crate::http) fn set_headers(coding: Coding, headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    headers.entry(header::VARY).or_insert(HeaderValue::from_static("accept-encoding"));
}

/// Text, and not compressed already.
fn is_compressible(response: &Response) -> bool {
    let headers = response.headers();
    let is_success = matches!(response.status(), StatusCode::OK | StatusCode::MULTI_STATUS);
    if !is_success || headers.contains_key(header::CONTENT_ENCODING) {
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
async fn compress_small(coding: Coding, body: Body) -> Result<Body, Body> {
    let Ok(plain) = body.collect().await else {
        // Bodies of a known length stand in memory.
        return Err(Body::empty());
    };
    let plain = plain.to_bytes();
    match compress_all(coding, &plain).filter(|compressed| compressed.len() < plain.len()) {
        Some(compressed) => Ok(compressed.into()),
        None => Err(plain.into()),
    }
}

/// All of it, compressed; none when there is no memory for that.
pub(in crate::http) fn compress_all(coding: Coding, plain: &[u8]) -> Option<Bytes> {
    let mut compressed = Vec::with_capacity(plain.len() / 2);
    Encoder::new(coding, plain.len())?.push(plain, Flush::Finish, &mut compressed)?;
    compressed.shrink_to_fit();
    Some(compressed.into())
}

/// Whether more comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flush {
    Continue,
    Finish,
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
                context.set_parameter(CParameter::WindowLog(ZSTD_WINDOW_LOG)).ok()?;
                // With it, tables are no larger than the body needs.
                context.set_pledged_src_size(Some(length as u64)).ok()?;
                Encoder::Zstd(context)
            }
        })
    }

    /// Appends what comes of these bytes, if anything yet. None when the library fails.
    fn push(&mut self, bytes: &[u8], mode: Flush, output: &mut Vec<u8>) -> Option<()> {
        let mut input = bytes;
        loop {
            output.reserve(bytes.len() / 4 + 256);
            let (consumed, done) = match self {
                Encoder::Gzip(stream) => {
                    let before = stream.total_in();
                    let flush = if mode == Flush::Finish {
                        FlushCompress::Finish
                    } else {
                        FlushCompress::None
                    };
                    let status = stream.compress_vec(input, output, flush).ok()?;
                    let consumed = usize::try_from(stream.total_in() - before).ok()?;
                    (
                        consumed,
                        status == Status::StreamEnd || (mode == Flush::Continue && consumed == input.len()),
                    )
                }
                Encoder::Zstd(context) => {
                    let directive = if mode == Flush::Finish {
                        ZSTD_EndDirective::ZSTD_e_end
                    } else {
                        ZSTD_EndDirective::ZSTD_e_continue
                    };
                    let (filled, mut source) = (output.len(), InBuffer::around(input));
                    let mut sink = OutBuffer::around_pos(output, filled);
                    let remaining = context.compress_stream2(&mut sink, &mut source, directive).ok()?;
                    let consumed = source.pos();
                    (
                        consumed,
                        if mode == Flush::Finish {
                            remaining == 0
                        } else {
                            consumed == input.len()
                        },
                    )
                }
            };
            input = input.get(consumed..)?;
            if done {
                return Some(());
            }
        }
    }
}

/// A large body that is compressed as it is sent.
struct CompressedBody {
    body: Body,
    /// What was taken from the body and not compressed yet.
    pending: Bytes,
    /// Made with the first step: the answer to a HEAD has none.
    encoder: Option<Encoder>,
    coding: Coding,
    length: usize,
    ended: bool,
    _share: Share,
}

impl CompressedBody {
    fn new(coding: Coding, body: Body, share: Share) -> Self {
        CompressedBody {
            length: usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX),
            body,
            pending: Bytes::new(),
            encoder: None,
            coding,
            ended: false,
            _share: share,
        }
    }

    fn step(&mut self, mode: Flush) -> Option<Vec<u8>> {
        let chunk = self.pending.split_to(self.pending.len().min(STEP_BYTES));
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            none => none.insert(Encoder::new(self.coding, self.length)?),
        };
        let mut output = Vec::new();
        encoder.push(&chunk, mode, &mut output)?;
        Some(output)
    }
}

impl HttpBody for CompressedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if self.pending.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.pending = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => self.ended = true,
            }
        }
        let mode = if self.ended { Flush::Finish } else { Flush::Continue };
        let Some(output) = self.step(mode) else {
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
    use crate::{limits::fair_share::SharePool, state::TenantId};

    fn make_response(media: &'static str, body: impl Into<Body>) -> Response {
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

    fn decompress(coding: &str, bytes: &[u8]) -> Vec<u8> {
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
    async fn text_of_any_length_is_compressed() {
        let memory = SharePool::new(8 << 20);
        let waiting = SharePool::new(1);
        for coding in ["gzip", "zstd"] {
            for length in [1_024, 5_000, 16 << 10, (16 << 10) + 1, STEP_BYTES, STEP_BYTES + 1, 3_000_000] {
                let text = text(length);
                let tenant = TenantMemory::new(&memory, &waiting, TenantId(1));
                let response = compress(&accepts(coding), make_response("application/json", text.clone()), Some(tenant)).await;
                assert_eq!(response.headers()[header::CONTENT_ENCODING], coding, "{length}");
                assert_eq!(response.headers()[header::VARY], "accept-encoding");
                assert_eq!(memory.held() > 0, length > 16 << 10, "{length}");
                let sent = response.into_body().collect().await.unwrap().to_bytes();
                assert!(sent.len() < text.len() * 3 / 4, "{coding} {length}: {}", sent.len());
                assert!(decompress(coding, &sent) == text, "{coding} {length}");
                assert_eq!(memory.held(), 0);
            }
        }
    }

    #[tokio::test]
    async fn unsuitable_bodies_stay_uncompressed() {
        let (memory, waiting) = (SharePool::new(8 << 20), SharePool::new(1));
        let tenant = TenantMemory::new(&memory, &waiting, TenantId(1));
        let random: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(4_096).collect();
        for (media, body, codings) in [
            ("text/plain", text(1_023), "gzip"),
            ("image/png", text(5_000), "gzip"),
            ("application/octet-stream", text(5_000), "gzip"),
            ("text/plain", text(5_000), "br"),
            ("text/plain", random, "gzip"),
        ] {
            let response = compress(&accepts(codings), make_response(media, body.clone()), Some(tenant)).await;
            assert!(!response.headers().contains_key(header::CONTENT_ENCODING), "{media} {codings}");
            assert!(response.into_body().collect().await.unwrap().to_bytes() == body);
        }
        // A body whose length is not known is a feed, or an export.
        let feed = Body::from_stream(futures::stream::iter([Ok::<_, std::io::Error>(Bytes::from(text(5_000)))]));
        let response = compress(&accepts("gzip"), make_response("text/event-stream", feed), Some(tenant)).await;
        assert!(response.headers().get(header::VARY).is_none());
        // Without memory for an encoder.
        let small = SharePool::new(ENCODER_BYTES - 1);
        let tenant = TenantMemory::new(&small, &waiting, TenantId(1));
        let response = compress(&accepts("gzip"), make_response("text/plain", text(100_000)), Some(tenant)).await;
        assert!(!response.headers().contains_key(header::CONTENT_ENCODING));
    }
}
