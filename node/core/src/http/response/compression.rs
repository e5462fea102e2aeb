//! Compresses responses where the client accepts it and it is worthwhile. Feeds and other bodies of unknown length are not compressed,
//! because buffering in the encoder would delay them.
//!
//! A small body is compressed immediately. A large one is compressed step by step as the socket accepts it, and the encoder is charged to
//! the tenant's memory. If that memory is exhausted, the body is sent uncompressed.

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

/// Shorter bodies fit into one packet uncompressed.
const MIN_BYTES: u64 = 1 << 10;

/// Bytes compressed before yielding to other tasks: less than a millisecond of work.
const STEP_BYTES: usize = 16 << 10;

/// Memory of an encoder: tables, a window of at most 128 KiB, and one step each of input and output.
const ENCODER_BYTES: u64 = 1 << 20;

/// The zstd window as a power of two. A larger one gains little on pages, and every response in flight has its own.
const ZSTD_WINDOW_LOG: u32 = 17;

/// Compresses a response if the client accepts that and it is worthwhile. `memory` is the tenant's, if the response belongs to one.
pub(in crate::http) async fn compress(headers: &HeaderMap, response: Response, memory: Option<TenantMemory<'_>>) -> Response {
    let length = response.body().size_hint().exact().filter(|length| *length >= MIN_BYTES);
    let Some(length) = length else { return response };
    if !is_compressible(&response) {
        return response;
    }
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

/// Sets `Content-Encoding` and `Vary`.
pub(in crate::http) fn set_headers(coding: Coding, headers: &mut HeaderMap) {
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    headers.entry(header::VARY).or_insert(HeaderValue::from_static("accept-encoding"));
}

/// Tests for a 200 or 207 response with a text body that is not compressed yet.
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
                &*media,
                "application/json" | "application/xml" | "application/javascript" | "application/yaml" | "application/x-ndjson"
            )
    })
}

/// Compresses a small body. Returns the original as the error if compression does not shrink it.
async fn compress_small(coding: Coding, body: Body) -> Result<Body, Body> {
    let Ok(plain) = body.collect().await else {
        // Does not happen: a body of known length is in memory.
        return Err(Body::empty());
    };
    let plain = plain.to_bytes();
    match compress_all(coding, &plain).filter(|compressed| compressed.len() < plain.len()) {
        Some(compressed) => Ok(compressed.into()),
        None => Err(plain.into()),
    }
}

/// Compresses `plain` in one step. Returns `None` if the encoder cannot be allocated or fails.
pub(in crate::http) fn compress_all(coding: Coding, plain: &[u8]) -> Option<Bytes> {
    let mut compressed = Vec::with_capacity(plain.len() / 2);
    Encoder::new(coding, plain.len())?.push(plain, Flush::Finish, &mut compressed)?;
    compressed.shrink_to_fit();
    Some(compressed.into())
}

/// Marks whether more input follows.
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
    /// Creates an encoder for a body of this length. Returns `None` if allocation fails.
    fn new(coding: Coding, length: usize) -> Option<Self> {
        Some(match coding {
            // A JSON page on a small machine shrinks to 13% at 80 MB/s with level 2, to 18% at 100 MB/s with level 1, and to 12% at 30 MB/s
            // with the default level 6. zstd reaches 11% at 230 MB/s.
            Coding::Gzip => Encoder::Gzip(Compress::new_gzip(Compression::new(2), 15)),
            Coding::Zstd => {
                let mut context = CCtx::try_create()?;
                context.set_parameter(CParameter::CompressionLevel(1)).ok()?;
                context.set_parameter(CParameter::WindowLog(ZSTD_WINDOW_LOG)).ok()?;
                // The pledged size keeps the tables no larger than the body needs.
                context.set_pledged_src_size(Some(length as u64)).ok()?;
                Encoder::Zstd(context)
            }
        })
    }

    /// Compresses `bytes` and appends the output that is ready, if any. Returns `None` if the library fails.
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
                    let filled = output.len();
                    let mut source = InBuffer::around(input);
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
    /// Input taken from the body but not compressed yet.
    pending: Bytes,
    /// Created by the first step, so the response to a HEAD never allocates one.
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
            // The client sees an aborted response.
            return Poll::Ready(Some(Err(axum::Error::new("the response could not be compressed"))));
        };
        if output.is_empty() {
            // The encoder has buffered the input. Yield to other tasks before the next step.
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
        let memory = SharePool::new(8 << 20);
        let waiting = SharePool::new(1);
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
