//! A request's body, read up to a limit. In: the stream. Out: the bytes, or why not. Nothing above the limit is kept in memory, and a
//! body that does not come in time is given up.
//!
//! A large body takes from its tenant's share of the member's memory as its bytes arrive: what a client has announced and not sent
//! yet holds nothing, so slow clients keep no other out.
//!
//! A compressed body is decoded as it arrives. Every limit is one of decoded bytes, and the decoder's own memory is counted with them.

use std::time::Duration;

use axum::{body::Body, http::HeaderMap};
use bytes::Bytes;
use futures::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Body as _, SizeHint};
use kvfleet_api::Code;
use tokio::time::{Instant, timeout, timeout_at};

use super::{coding::Coding, decoder::Decoder};
use crate::{
    app::{FREE_BYTES, Memory},
    limits::fair_share::Share,
    protocol::problem::Failure,
};

/// How long a body may take to come.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// Its next part.
    pub(super) part: Duration,
    /// All of it.
    pub(super) whole: Duration,
}

/// The whole is the largest value at 1 Mbit/s.
const PATIENCE: Patience = Patience {
    part: Duration::from_secs(10),
    whole: Duration::from_secs(75),
};

/// Compressed bytes for a limit of decoded ones. What does not compress becomes a little longer, and a sender may flush often; beyond this,
/// nothing comes of what is sent.
const fn longest_coded(limit: u64) -> u64 {
    limit.saturating_mul(2).saturating_add(64 << 10)
}

/// A body that has been read.
#[derive(Debug)]
pub(in crate::http) struct Received {
    pub(in crate::http) value: Bytes,
    /// What it holds of its tenant's memory; small ones hold nothing. To be kept as long as the value.
    pub(in crate::http) share: Option<Share>,
}

/// A body that may not have been read yet.
pub(in crate::http) struct Upload {
    body: Body,
    patience: Patience,
    /// What it is compressed with. Whether that is known here is told when it is read: only then does it matter.
    coding: Result<Option<Coding>, Failure>,
    /// Bytes of it that have come and are not counted yet.
    received: u64,
}

impl Upload {
    pub(in crate::http) fn new(body: Body, headers: &HeaderMap) -> Self {
        // Most requests have no body, and pay for no look.
        let coding = if body.is_end_stream() { Ok(None) } else { Coding::of_body(headers) };
        Upload {
            body,
            patience: PATIENCE,
            coding,
            received: 0,
        }
    }

    /// The bytes that have been read of it and are to be counted.
    pub(in crate::http) fn received(&self) -> u64 {
        self.received
    }

    /// The bytes that have been read so far are counted otherwise.
    pub(super) fn forget_received(&mut self) {
        self.received = 0;
    }

    /// The length that the client has announced; 0 when it has announced none.
    pub(in crate::http) fn announced(&self) -> u64 {
        self.body.size_hint().lower()
    }

    /// The whole body, decoded, in memory of this tenant (none for one that takes no memory).
    ///
    /// # Errors
    /// The failure that `too_large` gives, as soon as it is known that the body is longer than `limit`: from its `Content-Length` before a
    /// byte is read, else at the byte that is one too many. 408 when it does not come, 503 when the tenant's share of memory is used up and
    /// nothing of it comes back for a moment. 415 for a coding that is not known, 400 for a body that is not what it says.
    pub(in crate::http) async fn read(
        &mut self,
        limit: u64,
        memory: Option<Memory<'_>>,
        too_large: impl FnOnce() -> Failure,
    ) -> Result<Received, Failure> {
        let coding = std::mem::replace(&mut self.coding, Ok(None))?;
        let end = Instant::now() + self.patience.whole;
        if let Some(coding) = coding {
            // Boxed: it is rare, and every write would carry the room for it.
            return Box::pin(self.decode(coding, limit, memory, end, too_large)).await;
        }
        let expected = self.body.size_hint();
        if expected.lower() > limit {
            return Err(too_large());
        }
        let mut gathered = Gathered::new(&expected, limit);
        let mut place = None;
        while let Some(data) = self.part(end, memory, &mut place).await? {
            if gathered.length() + data.len() as u64 > limit {
                return Err(too_large());
            }
            gathered.take(data, memory).await?;
        }
        Ok(gathered.whole())
    }

    /// The same of a compressed body. At most a piece above the limit is ever decoded.
    async fn decode(
        &mut self,
        coding: Coding,
        limit: u64,
        memory: Option<Memory<'_>>,
        end: Instant,
        too_large: impl FnOnce() -> Failure,
    ) -> Result<Received, Failure> {
        let most = longest_coded(limit);
        if self.body.size_hint().lower() > most {
            return Err(too_large());
        }
        let mut gathered = Gathered::new(&SizeHint::new(), limit);
        let mut decoder = None;
        let (mut place, mut came) = (None, 0);
        while let Some(mut data) = self.part(end, memory, &mut place).await? {
            came += data.len() as u64;
            if came > most {
                return Err(too_large());
            }
            let decoder = match &mut decoder {
                Some(decoder) => decoder,
                none => {
                    gathered.beside = coding.memory(0);
                    gathered.hold(0, memory).await?;
                    none.insert(Decoder::new(coding)?)
                }
            };
            while let Some(piece) = decoder.next(&mut data)? {
                let length = gathered.length() + piece.len() as u64;
                if length > limit {
                    return Err(too_large());
                }
                gathered.beside = coding.memory(length);
                gathered.take(piece, memory).await?;
                gathered.hold(gathered.all.capacity() as u64, memory).await?;
                // Others go on between two pieces, however much stands in a part.
                tokio::task::yield_now().await;
            }
        }
        match decoder {
            Some(decoder) => decoder.finish()?,
            None => return Err(coding.broken("there is nothing")),
        }
        Ok(gathered.whole())
    }

    /// What it is compressed with, for who reads it part by part.
    ///
    /// # Errors
    /// 415 for a coding that is not known.
    pub(super) fn coding(&mut self) -> Result<Option<Coding>, Failure> {
        std::mem::replace(&mut self.coding, Ok(None))
    }

    async fn part(&mut self, end: Instant, memory: Option<Memory<'_>>, place: &mut Option<Share>) -> Result<Option<Bytes>, Failure> {
        self.next_part(self.patience, end, memory, place).await
    }

    /// The next part, as it was sent; none at the end. Once it has to be waited for, the request keeps a place to wait in.
    pub(super) async fn next_part(
        &mut self,
        Patience { part: patience, whole }: Patience,
        end: Instant,
        memory: Option<Memory<'_>>,
        place: &mut Option<Share>,
    ) -> Result<Option<Bytes>, Failure> {
        loop {
            let part = match self.body.frame().now_or_never() {
                Some(frame) => Ok(Ok(frame)),
                None => {
                    if place.is_none() {
                        *place = memory.map(Memory::wait).transpose()?;
                    }
                    timeout_at(end, timeout(patience, self.body.frame())).await
                }
            };
            match part {
                Ok(Ok(Some(Ok(frame)))) => match frame.into_data() {
                    Ok(data) => {
                        self.received += data.len() as u64;
                        return Ok(Some(data));
                    }
                    // Trailers say nothing that we obey.
                    Err(_) => continue,
                },
                Ok(Ok(None)) => return Ok(None),
                Ok(Ok(Some(Err(_)))) => {
                    return Err(Failure::new(Code::InvalidBody, "the body broke off, or its framing is wrong"));
                }
                Ok(Err(_)) | Err(_) => {
                    let detail = format!(
                        "the body did not come: {} s for a part, {} s for the whole",
                        patience.as_secs(),
                        whole.as_secs()
                    );
                    return Err(Failure::new(Code::RequestTimeout, detail));
                }
            }
        }
    }

    /// The body as it was sent, for another member to read.
    pub(in crate::http) fn unread(&mut self) -> Body {
        std::mem::take(&mut self.body)
    }

    /// For calls that take no body: an empty one.
    pub(in crate::http) async fn none(&mut self) -> Result<(), Failure> {
        self.coding = Ok(None);
        let refuse = || Failure::new(Code::InvalidBody, "this call takes no body");
        self.read(0, None, refuse).await.map(drop)
    }
}

/// What has come of a body.
struct Gathered {
    /// Most bodies come in one piece, which is passed on as it is.
    first: Bytes,
    all: Vec<u8>,
    /// How long it may become.
    most: u64,
    /// What its decoder takes beside it.
    beside: u64,
    share: Option<Share>,
}

impl Gathered {
    fn new(expected: &SizeHint, limit: u64) -> Self {
        Gathered {
            first: Bytes::new(),
            all: Vec::new(),
            most: expected.upper().unwrap_or(limit).min(limit),
            beside: 0,
            share: None,
        }
    }

    fn length(&self) -> u64 {
        (self.first.len() + self.all.len()) as u64
    }

    async fn take(&mut self, data: Bytes, memory: Option<Memory<'_>>) -> Result<(), Failure> {
        let length = self.length() + data.len() as u64;
        if self.length() == 0 {
            self.hold(length, memory).await?;
            self.first = data;
            return Ok(());
        }
        if length > self.all.capacity() as u64 {
            let capacity = self.next_capacity(length);
            self.hold(capacity, memory).await?;
            let capacity = usize::try_from(capacity).unwrap_or(usize::MAX);
            self.all.reserve_exact(capacity.saturating_sub(self.all.len()));
        }
        self.all.extend_from_slice(&std::mem::take(&mut self.first));
        self.all.extend_from_slice(&data);
        Ok(())
    }

    /// Twice what there is, so that few copies are made, and no more than will be needed.
    fn next_capacity(&self, length: u64) -> u64 {
        let doubled = (2 * length).min(self.most).max(length);
        // A small one does not count as large for what has not come yet.
        if length <= FREE_BYTES { doubled.min(FREE_BYTES) } else { doubled }
    }

    /// Takes the memory before it is used.
    async fn hold(&mut self, bytes: u64, memory: Option<Memory<'_>>) -> Result<(), Failure> {
        match memory {
            Some(memory) if bytes > FREE_BYTES || self.beside > 0 => memory.hold(&mut self.share, bytes + self.beside).await,
            _ => Ok(()),
        }
    }

    fn whole(self) -> Received {
        let Gathered {
            first,
            all,
            beside,
            mut share,
            ..
        } = self;
        if beside > 0 {
            let kept = first.len().max(all.capacity()) as u64;
            share = share.filter(|_| kept > FREE_BYTES);
            if let Some(share) = &mut share {
                share.shrink(kept);
            }
        }
        let value = if all.is_empty() { first } else { Bytes::from(all) };
        Received { value, share }
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;
    use crate::{limits::fair_share::Shares, state::TenantId};

    const SHORT: Patience = Patience {
        part: Duration::from_millis(100),
        whole: Duration::from_millis(500),
    };

    async fn read(body: Body, limit: u64) -> Result<Bytes, Code> {
        let mut upload = upload(body);
        upload.patience = SHORT;
        let outcome = upload.read(limit, None, refuse).await;
        outcome.map(|received| received.value).map_err(|failure| failure.0.code)
    }

    fn pieces(count: usize) -> impl futures::Stream<Item = Result<Bytes, std::io::Error>> {
        futures::stream::iter((0..count).map(|_| Ok(Bytes::from_static(b"0123456789"))))
    }

    #[tokio::test]
    async fn a_body_is_whole_or_refused() {
        assert_eq!(read(Body::empty(), 0).await.as_deref(), Ok(&b""[..]));
        assert_eq!(read(Body::from("abc"), 3).await.as_deref(), Ok(&b"abc"[..]));
        assert_eq!(read(Body::from("abcd"), 3).await, Err(Code::ValueTooLarge));
        assert_eq!(read(Body::from_stream(pieces(10)), 100).await.map(|body| body.len()), Ok(100));
        assert_eq!(read(Body::from_stream(pieces(10)), 99).await, Err(Code::ValueTooLarge));
        // An endless one is cut off at the limit.
        let endless = futures::stream::repeat_with(|| Ok::<_, std::io::Error>(Bytes::from_static(b"0123456789")));
        assert_eq!(read(Body::from_stream(endless), 1_000_000).await, Err(Code::ValueTooLarge));
        let broken = pieces(2).chain(futures::stream::iter([Err(std::io::Error::other("gone"))]));
        assert_eq!(read(Body::from_stream(broken), 100).await, Err(Code::InvalidBody));
    }

    #[tokio::test]
    async fn a_body_that_does_not_come_is_given_up() {
        assert_eq!(
            read(Body::from_stream(pieces(1).chain(futures::stream::pending())), 100).await,
            Err(Code::RequestTimeout)
        );
        // A part comes now and then, the whole never.
        let drip = futures::stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Some((Ok::<_, std::io::Error>(Bytes::from_static(b"x")), ()))
        });
        assert_eq!(read(Body::from_stream(drip), 1_000).await, Err(Code::RequestTimeout));
    }
    fn upload(body: Body) -> Upload {
        Upload::new(body, &HeaderMap::new())
    }

    fn refuse() -> Failure {
        Failure::new(Code::ValueTooLarge, "")
    }

    #[tokio::test]
    async fn a_large_body_holds_what_has_come_of_it_until_it_is_let_go() {
        const LENGTH: u64 = 100_000;
        let (memory, waiting) = (Shares::new(4 * LENGTH), Shares::new(2));
        let tenant = Memory::new(&memory, &waiting, TenantId(1));
        let taken = || memory.held();
        let (sender, body) = futures::channel::mpsc::unbounded::<Result<Bytes, std::io::Error>>();
        let mut upload = upload(Body::from_stream(body));
        let mut reading = Box::pin(upload.read(LENGTH, Some(tenant), refuse));
        let mut came = 0;
        let mut most = 0;
        while came < LENGTH {
            sender.unbounded_send(Ok(Bytes::from(vec![1; 1_000]))).unwrap();
            came += 1_000;
            assert!(futures::poll!(reading.as_mut()).is_pending());
            most = most.max(taken());
            assert!(
                taken() <= 2 * came && (came <= FREE_BYTES || taken() >= came),
                "{came}: {}",
                taken()
            );
            assert!(came > FREE_BYTES || taken() == 0, "a small body holds nothing: {came}");
        }
        drop(sender);
        let received = reading.await.unwrap();
        assert_eq!((received.value.len() as u64, taken()), (LENGTH, LENGTH));
        assert_eq!(most, LENGTH, "never more than it may become");
        drop(received.value);
        assert_eq!(taken(), LENGTH, "until the answer");
        drop(received.share);
        assert_eq!(taken(), 0);
    }

    /// A bomb of a gigabyte never holds more than the limit and its decoder, whatever it stands for.
    #[tokio::test]
    async fn a_bomb_costs_no_more_than_the_limit() {
        const LIMIT: u64 = 1 << 20;
        let mut coded = Vec::with_capacity(1 << 20);
        zstd_safe::compress(&mut coded, &vec![0u8; 1 << 20], 1).unwrap();
        let bomb = Bytes::from(coded.repeat(1_000));
        let (memory, waiting) = (Shares::new(64 << 20), Shares::new(2));
        let headers = [(axum::http::header::CONTENT_ENCODING, axum::http::HeaderValue::from_static("zstd"))];
        let mut upload = Upload::new(Body::from(bomb), &headers.into_iter().collect());
        let mut reading = Box::pin(upload.read(LIMIT, Some(Memory::new(&memory, &waiting, TenantId(1))), refuse));
        let mut most = 0;
        let outcome = loop {
            if let std::task::Poll::Ready(outcome) = futures::poll!(reading.as_mut()) {
                break outcome;
            }
            most = most.max(memory.held());
            assert!(most <= 2 * LIMIT + (512 << 10), "{most}");
        };
        assert_eq!(outcome.unwrap_err().0.code, Code::ValueTooLarge);
        assert!(most >= LIMIT, "{most}");
        drop(reading);
        assert_eq!(memory.held(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_uploads_of_one_tenant_keep_no_other_out() {
        let (memory, waiting) = (Shares::new(8 << 20), Shares::new(256));
        let of = |tenant| Memory::new(&memory, &waiting, TenantId(tenant));
        let (busy, other) = (of(1), of(2));
        // As many as could fill the memory many times, if what they announce counted.
        let mut slow: Vec<_> = (0..128)
            .map(|_| {
                let drip = futures::stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"x"))]).chain(futures::stream::pending());
                let mut upload = upload(Body::from_stream(drip));
                Box::pin(async move { upload.read(1 << 20, Some(busy), refuse).await.map(drop) })
            })
            .collect();
        for slow in &mut slow {
            assert!(futures::poll!(slow.as_mut()).is_pending());
        }
        // And as many as do fill the tenant's share.
        let body = || Body::from(vec![1; 1 << 20]);
        let mut full = Vec::new();
        for _ in 0..4 {
            full.push(upload(body()).read(1 << 20, Some(busy), refuse).await.unwrap());
        }
        let begun = Instant::now();
        let other = upload(Body::from(vec![1; 20 << 10])).read(1 << 20, Some(other), refuse).await;
        assert!(other.is_ok() && begun.elapsed() < Duration::from_millis(1));
        let refused = upload(body()).read(1 << 20, Some(busy), refuse).await.unwrap_err().0;
        assert_eq!(refused.code, Code::Overloaded);
        assert_eq!(refused.outcome, Some(kvfleet_api::error::Outcome::NotApplied));
        assert!(begun.elapsed() >= Duration::from_secs(5), "{:?}", begun.elapsed());
        full.pop();
        assert!(upload(body()).read(1 << 20, Some(busy), refuse).await.is_ok());
    }
}
