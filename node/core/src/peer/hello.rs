//! The hello that both ends send first on an authenticated connection. It identifies the member and negotiates the frame format. A peer
//! that does not support [`Level::FLOOR`] is refused.
//!
//! ```text
//! "kvhi" | length u16 | message with numbered fields
//! ```
//! Both ends send their hello without waiting. The dialer waits for the peer's hello before its first frame, once per connection. This
//! encoding never changes, whatever happens to the frame format: a member can read the hello of any newer version, skip unknown fields, and
//! report which side must be upgraded.

use std::{
    collections::BTreeMap,
    io,
    net::IpAddr,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures::{Stream, stream};
use kvfleet_identity::ClusterId;
use prost::Message;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::broadcast,
    time::Instant,
};

use super::frame;
use crate::{locked::Locked, logging::LogSampler, state::Level};

const MAGIC: &[u8; 4] = b"kvhi";
/// The maximum accepted length. A typical hello has about 65 bytes.
const MAX_HELLO_BYTES: usize = 4 << 10;
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of recorded peers: many times the size of a group, to allow for replaced members.
const MAX_PEERS: usize = 64;

/// The feature levels that a member supports.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FeatureLevels {
    /// The lowest group level at which the member serves.
    #[prost(uint32, tag = "1")]
    pub lowest: u32,
    /// The highest group level that the member supports.
    #[prost(uint32, tag = "2")]
    pub highest: u32,
    /// Whether the member keeps the group from raising its level.
    #[prost(bool, tag = "3")]
    pub hold_level: bool,
}

/// The first message on a connection.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Hello {
    /// The oldest supported frame format.
    #[prost(uint32, tag = "1")]
    pub(super) lowest: u32,
    /// The newest supported frame format.
    #[prost(uint32, tag = "2")]
    pub(super) highest: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) cluster: Bytes,
    #[prost(uint32, tag = "4")]
    pub(super) shard: u32,
    /// The member's id, or 0 if it currently has none.
    #[prost(fixed64, tag = "5")]
    pub(super) sender: u64,
    #[prost(string, tag = "6")]
    pub(super) name: String,
    /// The `kvnode` version, for display only.
    #[prost(string, tag = "7")]
    pub(super) version: String,
    #[prost(message, required, tag = "8")]
    pub(super) levels: FeatureLevels,
    /// The member's election timeout. Release 0.7.0 omits it, which decodes as 0.
    #[prost(uint32, tag = "9")]
    pub(super) election_timeout_ms: u32,
}

impl Hello {
    /// Encodes the hello with its magic and length prefix.
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::from(&MAGIC[..]);
        let length = u16::try_from(self.encoded_len()).expect("a name and a version are a few hundred bytes");
        bytes.extend_from_slice(&length.to_be_bytes());
        self.encode_raw(&mut bytes);
        bytes.freeze()
    }
}

/// A failed hello exchange.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum HelloError {
    #[error(
        "member {} (version {}) speaks the wire formats {} to {}, and member {} (version {}) {} to {}: upgrade {}",
        remote.name, remote.version, remote.lowest, remote.highest, local.name, local.version, local.lowest, local.highest,
        if remote.highest < local.lowest { &remote.name } else { &local.name }
    )]
    NoCommonFormat { local: Box<Hello>, remote: Box<Hello> },
    #[error(
        "member {name} (version {version}) supports feature levels up to {highest}, and this release needs level {}: {}",
        Level::FLOOR,
        Level::floor_remedy()
    )]
    BelowFloor { name: String, version: String, highest: u32 },
    #[error("member {name} belongs to another cluster")]
    OtherCluster { name: String },
    #[error("it did not begin with a hello: it is not a member, or it runs kvnode 0.1.0: stop all members and upgrade them together")]
    NoHello,
    #[error("no hello was received within {HELLO_TIMEOUT:?}")]
    TimedOut,
    #[error("the connection ended before the hello: {0}")]
    Closed(String),
}

/// Exchanges hellos for the local member, and records those of its peers.
#[derive(Debug)]
pub(super) struct Greeter {
    local: Hello,
    members: Locked<BTreeMap<u64, PeerRecord>>,
    /// Broadcasts the sender of each hello to the dials in progress.
    senders: broadcast::Sender<u64>,
    refused: AtomicU64,
    error_log: LogSampler,
}

#[derive(Debug)]
struct PeerRecord {
    election_timeout: Duration,
    /// Set if the peer's last hello was refused.
    error: Option<HelloError>,
    seen_at: Instant,
    /// The address from which the peer last dialed this member.
    source: Option<IpAddr>,
}

/// The result of an exchange of hellos.
#[derive(Clone, Copy, Debug)]
pub(super) struct Negotiated {
    /// The newest frame format that both ends support.
    pub(super) format: u8,
    /// The peer's id.
    pub(super) member: u64,
}

impl Greeter {
    pub(super) fn new(local: Hello) -> Self {
        Greeter {
            local,
            members: Locked::default(),
            senders: broadcast::Sender::new(MAX_PEERS),
            refused: AtomicU64::new(0),
            error_log: LogSampler::new(),
        }
    }

    pub(super) fn local(&self) -> &Hello {
        &self.local
    }

    /// Returns the election timeout from a member's last hello.
    pub(super) fn election_timeout_of(&self, member: u64) -> Option<Duration> {
        self.members.lock().get(&member).map(|record| record.election_timeout)
    }

    /// The address from which `member` last dialed this member.
    pub(super) fn source_of(&self, member: u64) -> Option<IpAddr> {
        self.members.lock().get(&member)?.source
    }

    /// Records that `member` has dialed from `source`.
    pub(super) fn set_source(&self, member: u64, source: IpAddr) {
        if let Some(record) = self.members.lock().get_mut(&member) {
            record.source = Some(source);
        }
    }

    /// Forgets a source at which `member` was not found, unless a newer one has replaced it.
    pub(super) fn forget_source(&self, member: u64, source: IpAddr) {
        if let Some(current) = self.members.lock().get_mut(&member) {
            current.source.take_if(|current| *current == source);
        }
    }

    /// Yields an item for each future hello of `member`, whichever side dialed. The stream ends if it lags by [`MAX_PEERS`] hellos.
    pub(super) fn hellos_of(&self, member: u64) -> impl Stream<Item = ()> + use<> {
        stream::unfold(self.senders.subscribe(), move |mut senders| async move {
            while senders.recv().await.ok()? != member {}
            Some(((), senders))
        })
    }

    /// Returns the number of connections refused because of their hello.
    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Sends the local hello, reads the peer's, and negotiates the frame format.
    pub(super) async fn greet<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: &mut S) -> Result<Negotiated, HelloError> {
        let exchange = async {
            frame::send(stream, &self.local.encode()).await.map_err(closed)?;
            read(stream).await
        };
        let received = tokio::time::timeout(HELLO_TIMEOUT, exchange)
            .await
            .unwrap_or(Err(HelloError::TimedOut));
        match received {
            Ok(remote) => {
                let format = self.negotiate(&remote);
                let member = remote.sender;
                self.remember(remote, format.as_ref().err().cloned());
                format.map(|format| Negotiated { format, member })
            }
            Err(error) => {
                if !matches!(error, HelloError::Closed(_)) {
                    self.refused.fetch_add(1, Ordering::Relaxed);
                    if let Some(left_out) = self.error_log.sample() {
                        tracing::warn!(%error, left_out, "a connection between members was refused");
                    }
                }
                Err(error)
            }
        }
    }

    pub(super) fn negotiate(&self, remote: &Hello) -> Result<u8, HelloError> {
        if remote.cluster != self.local.cluster {
            return Err(HelloError::OtherCluster { name: remote.name.clone() });
        }
        if remote.levels.highest < Level::FLOOR.0 {
            return Err(HelloError::BelowFloor {
                name: remote.name.clone(),
                version: remote.version.clone(),
                highest: remote.levels.highest,
            });
        }

        let common = remote.highest.min(self.local.highest);
        u8::try_from(common)
            .ok()
            .filter(|_| common >= remote.lowest.max(self.local.lowest))
            .ok_or_else(|| HelloError::NoCommonFormat {
                local: Box::new(self.local.clone()),
                remote: Box::new(remote.clone()),
            })
    }

    /// Records a peer's hello, and returns whether a refusal was logged. A refusal is logged once per member, and again when it changes.
    pub(super) fn remember(&self, remote: Hello, rejection: Option<HelloError>) -> bool {
        if rejection.is_some() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
        let is_foreign = remote.cluster != self.local.cluster || remote.shard != self.local.shard;
        let mut members = self.members.lock();
        let previous = members.get(&remote.sender).and_then(|record| record.error.as_ref());
        let new_error = rejection.as_ref().filter(|error| previous != Some(error));
        if let Some(error) = new_error {
            tracing::warn!(%error, member = %remote.sender, "incompatible peer");
        }
        let was_logged = new_error.is_some();
        // The members of other shards are irrelevant here.
        if remote.sender == 0 || (is_foreign && rejection.is_none()) {
            return was_logged;
        }
        if members.len() >= MAX_PEERS
            && !members.contains_key(&remote.sender)
            && let Some(oldest) = members.iter().min_by_key(|(_, record)| record.seen_at).map(|(id, _)| *id)
        {
            members.remove(&oldest);
        }
        let record = PeerRecord {
            election_timeout: Duration::from_millis(remote.election_timeout_ms.into()),
            error: rejection,
            seen_at: Instant::now(),
            source: members.get(&remote.sender).and_then(|record| record.source),
        };
        members.insert(remote.sender, record);
        // Sending fails only if no dial is in progress.
        let _ = self.senders.send(remote.sender);
        was_logged
    }
}

/// Builds a member's hello with the formats and version of this binary.
pub(super) fn local_hello(
    cluster: ClusterId,
    shard: u32,
    sender: u64,
    name: &str,
    levels: FeatureLevels,
    election_timeout: Duration,
) -> Hello {
    Hello {
        lowest: u32::from(frame::MIN_FORMAT),
        highest: u32::from(frame::MAX_FORMAT),
        cluster: Bytes::copy_from_slice(cluster.as_bytes()),
        shard,
        sender,
        name: name.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        levels,
        election_timeout_ms: u32::try_from(election_timeout.as_millis()).unwrap_or(u32::MAX),
    }
}

fn closed(error: io::Error) -> HelloError {
    HelloError::Closed(error.to_string())
}

pub(super) async fn read<S: AsyncRead + Unpin>(stream: &mut S) -> Result<Hello, HelloError> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await.map_err(closed)?;
    if magic != *MAGIC {
        return Err(HelloError::NoHello);
    }
    let length = usize::from(stream.read_u16().await.map_err(closed)?);
    if length > MAX_HELLO_BYTES {
        return Err(HelloError::NoHello);
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await.map_err(closed)?;
    Hello::decode(Bytes::from(message)).map_err(|_| HelloError::NoHello)
}
