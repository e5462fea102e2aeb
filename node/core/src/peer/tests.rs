//! Protocol compatibility tests. A real transport talks over loopback sockets to a scripted peer.

mod frames;
mod hellos;

use std::{path::PathBuf, sync::Arc, time::Duration};

use ::bytes::{Bytes, BytesMut};
use kvfleet_identity::{Authority, ClusterId, Identity, Role};
use rustls::pki_types::ServerName;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    time::Instant,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::{
    FeatureLevels, PeerAddress, PeerRequest, PeerService, Responder, Transport, TransportSettings,
    frame::{self, FrameHeader, FrameKind, RpcMethod},
    hello::{self, Hello},
};
use crate::net::tls::TlsDirectory;

const CLUSTER: ClusterId = ClusterId::from_bytes([0x5c; 16]);
/// The member under test.
const LOCAL: u64 = 0x11;
/// The scripted peer.
const REMOTE: u64 = 0x22;

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

/// Responds to every request with the request's body.
struct Echo;

impl PeerService for Echo {
    fn serve(&self, request: PeerRequest, reply: Responder) {
        reply.send(request.body);
    }

    fn serve_appends(&self, _requests: mpsc::Receiver<(PeerRequest, Responder)>) {}

    fn is_blank(&self) -> bool {
        true
    }
}

const fn levels(highest: u32) -> FeatureLevels {
    FeatureLevels {
        lowest: 1,
        highest,
        hold_level: false,
    }
}

fn settings(id: u64, shard: u32) -> TransportSettings {
    TransportSettings {
        cluster: CLUSTER,
        shard,
        id,
        name: format!("m{id:x}"),
        compress_above: 0,
        levels: levels(10),
        election_timeout: Duration::from_millis(900),
    }
}

fn hello_of(lowest: u32, highest: u32) -> Hello {
    Hello {
        lowest,
        highest,
        version: "9.9.9".to_owned(),
        ..hello::local_hello(CLUSTER, 0, REMOTE, "m22", levels(17), Duration::ZERO)
    }
}

/// Holds the certificates of one cluster.
struct TestNetwork {
    path: PathBuf,
    /// Deletes the files on drop.
    _directory: TempDir,
}

impl TestNetwork {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tls");
        std::fs::create_dir(&path).unwrap();
        let authority = Authority::create(CLUSTER, None).unwrap();
        let identity = Identity {
            cluster: CLUSTER,
            role: Role::Member,
        };
        let issued = authority.issue(identity, &["127.0.0.1".to_owned()], None).unwrap();
        std::fs::write(path.join("ca.crt"), &authority.pair().certificate).unwrap();
        std::fs::write(path.join("tls.crt"), issued.certificate).unwrap();
        std::fs::write(path.join("tls.key"), issued.key).unwrap();
        TestNetwork {
            path,
            _directory: directory,
        }
    }

    fn tls(&self) -> TlsDirectory {
        TlsDirectory::open(&self.path, CLUSTER).unwrap()
    }

    async fn member(&self, id: u64, shard: u32) -> Transport {
        let transport = Transport::start(settings(id, shard), "127.0.0.1:0", self.tls()).await.unwrap();
        transport.set_service(Some(Arc::new(Echo)));
        transport
    }

    async fn dial(&self, to: &Transport) -> RawConnection {
        let tcp = TcpStream::connect(to.local_address().unwrap()).await.unwrap();
        let name = ServerName::try_from("member.kvfleet.invalid").unwrap();
        let stream = TlsConnector::from(self.tls().client()).connect(name, tcp).await.unwrap();
        RawConnection::new(stream.into())
    }

    /// Listens as the scripted peer, and returns its address and the accepted connections.
    async fn listen(&self) -> (PeerAddress, mpsc::Receiver<RawConnection>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = PeerAddress {
            id: REMOTE,
            address: listener.local_addr().unwrap().to_string(),
        };
        let acceptor = TlsAcceptor::from(self.tls().peer_port());
        let (sender, accepted) = mpsc::channel(8);
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let Ok(stream) = acceptor.accept(tcp).await else { continue };
                if sender.send(RawConnection::new(stream.into())).await.is_err() {
                    return;
                }
            }
        });
        (peer, accepted)
    }
}

/// Starts the member under test in a new network.
async fn member() -> (TestNetwork, Transport) {
    let net = TestNetwork::new();
    let member = net.member(LOCAL, 0).await;
    (net, member)
}

/// A connection on which the test reads and writes raw bytes.
struct RawConnection {
    stream: TlsStream<TcpStream>,
    buffer: BytesMut,
}

impl RawConnection {
    fn new(stream: TlsStream<TcpStream>) -> Self {
        RawConnection {
            stream,
            buffer: BytesMut::new(),
        }
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
        self.stream.flush().await.unwrap();
    }

    /// Sends a hello with the given format range, and reads the member's hello.
    async fn greet(&mut self, lowest: u32, highest: u32) -> Hello {
        self.send(&hello_of(lowest, highest).encode()).await;
        self.read_hello().await
    }

    async fn send_request(&mut self, method: RpcMethod, request_id: u64) {
        self.send(&frame_of(&header(method, request_id), b"body")).await;
    }

    async fn read_hello(&mut self) -> Hello {
        let mut head = [0; 6];
        self.stream.read_exact(&mut head).await.unwrap();
        assert_eq!(&head[..4], b"kvhi");
        let mut message = vec![0; usize::from(u16::from_be_bytes([head[4], head[5]]))];
        self.stream.read_exact(&mut message).await.unwrap();
        prost::Message::decode(Bytes::from(message)).unwrap()
    }

    /// Checks that the member closes the connection without sending another byte.
    async fn is_closed(&mut self) -> bool {
        let mut rest = Vec::new();
        let result = tokio::time::timeout_at(deadline(), self.stream.read_to_end(&mut rest)).await;
        result.is_ok() && rest.is_empty()
    }

    async fn read_frame(&mut self) -> (FrameHeader, Bytes) {
        loop {
            if let Some(frame) = frame::read(&mut self.buffer).unwrap() {
                return frame;
            }
            let read = tokio::time::timeout_at(deadline(), self.stream.read_buf(&mut self.buffer)).await;
            assert!(read.unwrap().unwrap() > 0, "the other end closed the connection");
        }
    }
}

fn header(method: RpcMethod, request_id: u64) -> FrameHeader {
    FrameHeader {
        format: frame::MAX_FORMAT,
        kind: FrameKind::Request,
        method,
        compressed: false,
        shard: 0,
        cluster: CLUSTER,
        sender: REMOTE,
        target: LOCAL,
        clock_ms: 0,
        timestamp_ms: 0,
        free_bytes: u64::MAX,
        usable_bytes: u64::MAX,
        request_id,
    }
}

fn frame_of(header: &FrameHeader, body: &[u8]) -> BytesMut {
    let mut bytes = BytesMut::new();
    frame::write(&mut bytes, header, body);
    bytes
}
