//! Tests that the peer port rejects foreign certificates, misaddressed frames, malformed bodies and members of other shards.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use kvfleet_api::admin::MemberAddress;
use kvfleet_identity::{Authority, ClusterId, Identity, Role};
use openraft::raft::VoteRequest;
use rustls::{ClientConfig, RootCertStore};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
};

use super::{
    assert_refused,
    test_cluster::{CLUSTER, MEMBER, TestCluster, deadline, transport_settings, write_certificates},
};
use crate::{
    net::tls::TlsDirectory,
    peer::{CallError, Lane, PeerAddress, PeerRefusal, PeerRequest, PeerService, Responder, RpcMethod, Transport, TransportSettings},
    raft::{
        self, JoinCredential, JoinRequest, MemberChange, MembershipRefusal, ReleaseRequest,
        engine::{
            encoding::RpcBody,
            types::{Types, vote},
        },
    },
    state::LevelSupport,
};

async fn external_transport(directory: &Path, cluster: ClusterId, shard: u32) -> Transport {
    let settings = TransportSettings {
        cluster,
        shard,
        ..transport_settings(0xbad, "foreign", LevelSupport::ALL)
    };
    let tls = TlsDirectory::open(directory, cluster).unwrap();
    Transport::start(settings, "127.0.0.1:0", tls).await.unwrap()
}

/// Connects with a TLS client that trusts the members but has no certificate, and sends some bytes. Returns the number of bytes received.
async fn probe_without_certificate(cluster: &TestCluster) -> usize {
    let member = TlsDirectory::open(&cluster.certificates("nobody", MEMBER), CLUSTER)
        .unwrap()
        .client();
    let anonymous = ClientConfig::builder_with_provider(Arc::clone(member.crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let mut config = ClientConfig::clone(&member);
    config.client_auth_cert_resolver = anonymous.client_auth_cert_resolver;
    let tcp = tokio::net::TcpStream::connect(&cluster.members[0].address).await.unwrap();
    let name = rustls::pki_types::ServerName::try_from("anybody.invalid").unwrap();
    // In TLS 1.3 the client completes its handshake before the server checks for a certificate.
    let connecting = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, tcp);
    let mut stream = connecting.await.unwrap();
    let _ = stream.write_all(&[0; 64]).await;
    let mut received = Vec::new();
    let _ = tokio::time::timeout_at(deadline(), stream.read_to_end(&mut received))
        .await
        .unwrap();
    received.len()
}

/// Encodes a vote request for term 7.
fn vote_request(id: u64) -> Bytes {
    VoteRequest::<Types>::new(vote(7, id, false), None).encode()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_certificates_are_rejected() {
    let cluster = TestCluster::formed(3).await;
    let directory = tempfile::tempdir().unwrap();
    let foreign = ClusterId::from_bytes([9; 16]);
    let foreigner = Identity {
        cluster: foreign,
        ..MEMBER
    };
    let with_role = |role| Identity { role, ..MEMBER };
    let address = &cluster.members[0].address;
    let id = cluster.members[0].id;

    // Without a certificate, the handshake fails before any request.
    let received = probe_without_certificate(&cluster).await;
    assert_eq!(received, 0, "bytes sent to a client without a certificate");

    // With another cluster's CA, neither side trusts the other.
    let authority = Authority::create(foreign, None).unwrap();
    let path = write_certificates(&directory.path().join("foreign"), &authority, foreigner);
    let outsider = external_transport(&path, foreign, 0).await;
    let outsider_address = outsider.local_address().unwrap().to_string();
    for result in [
        outsider.identify(address, deadline()).await,
        cluster.transport(0).identify(&outsider_address, deadline()).await,
    ] {
        assert!(matches!(result, Err(CallError::Unreachable { .. })), "{result:?}");
    }

    // The right CA, but the identity of another cluster or of another role: the chain is valid, the name is not.
    for (name, identity) in [
        ("other", foreigner),
        ("operator", with_role(Role::Operator)),
        ("backup", with_role(Role::Backup)),
        ("transfer", with_role(Role::Transfer)),
    ] {
        let outsider = external_transport(&cluster.certificates(name, identity), CLUSTER, 0).await;
        let result = outsider.identify(address, deadline()).await;
        assert!(
            matches!(result, Err(CallError::Unreachable { .. } | CallError::Disconnected { .. })),
            "{name}: {result:?}"
        );
        let outsider_address = outsider.local_address().unwrap().to_string();
        let result = cluster.transport(0).identify(&outsider_address, deadline()).await;
        let Err(CallError::Unreachable { reason, .. }) = result else {
            panic!("{name}: {result:?}")
        };
        assert!(
            reason.contains(&identity.to_string()),
            "the reason names the rejected identity: {reason}"
        );
    }

    // Control: a member's certificate is accepted.
    let insider = external_transport(&cluster.certificates("member", MEMBER), CLUSTER, 0).await;
    assert_eq!(insider.identify(address, deadline()).await.unwrap().id, id);
}

/// A blank member at a lost member's address must not vote in its place, or acknowledged writes could be lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frame_for_another_member_has_no_effect() {
    let cluster = TestCluster::blank(2).await;
    let lost = PeerAddress {
        id: 0xdead,
        address: cluster.members[1].address.clone(),
    };
    let vote = vote_request(cluster.members[0].id);
    for (lane, method, body) in [
        (Lane::Control, RpcMethod::Vote, vote.clone()),
        (Lane::Control, RpcMethod::PreVote, vote.clone()),
        (Lane::Log, RpcMethod::Append, Bytes::from_static(&[1])),
        (Lane::Calls, RpcMethod::Forward, Bytes::new()),
        (Lane::Control, RpcMethod::Identify, Bytes::new()),
    ] {
        let result = cluster.transport(0).call(&lost, lane, method, body, deadline()).await;
        let target = lost.id;
        let refusal = PeerRefusal::NotMe;
        assert_eq!(result, Err(CallError::Refused { target, refusal }), "{method:?}");
    }
    assert_eq!(cluster.group(1).status().term, 0);
    assert!(cluster.transport(0).identify(&lost.address, deadline()).await.unwrap().blank);

    // Control: the same vote request is granted when it names the right member.
    let right = PeerAddress {
        id: cluster.members[1].id,
        ..lost
    };
    let result = cluster.transport(0).call(&right, Lane::Control, RpcMethod::Vote, vote, deadline());
    result.await.unwrap();
    cluster.wait_for(1, "in term 7", |group| group.status().term == 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_bodies_are_rejected() {
    let vote = vote_request(1);
    let cluster = TestCluster::formed(3).await;
    let id = cluster.members[1].id;
    let address = cluster.members[1].address.clone();
    let peer = PeerAddress { id, address };
    for (lane, method, body) in [
        (Lane::Control, RpcMethod::Vote, &b"?"[..]),
        (Lane::Control, RpcMethod::Append, &[0, 1, 2][..]),
        (Lane::Log, RpcMethod::Append, &[1, 0, 0][..]),
        (Lane::Calls, RpcMethod::Forward, &[0, 0, 1, 0, 99][..]),
        (Lane::Calls, RpcMethod::ReadIndex, &[8][..]),
        // A vote without its last byte.
        (Lane::Control, RpcMethod::Vote, &vote[..vote.len() - 1]),
    ] {
        let body = Bytes::copy_from_slice(body);
        let result = cluster.transport(0).call(&peer, lane, method, body, deadline()).await;
        let target = peer.id;
        let refusal = PeerRefusal::Malformed;
        assert_eq!(result, Err(CallError::Refused { target, refusal }), "{method:?}");
    }
    cluster.put(1, "still", "there").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_connections_use_new_certificates() {
    let cluster = TestCluster::blank(1).await;
    let directory = tempfile::tempdir().unwrap();
    let address = &cluster.members[0].address;
    // A different CA for the same cluster id, as in a rotation that has not reached the members.
    let path = write_certificates(directory.path(), &Authority::create(CLUSTER, None).unwrap(), MEMBER);
    let transport = external_transport(&path, CLUSTER, 0).await;
    assert!(transport.identify(address, deadline()).await.is_err());
    let issued = cluster.certificates("fresh", MEMBER);
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        std::fs::copy(issued.join(file), path.join(file)).unwrap();
    }
    assert_eq!(transport.identify(address, deadline()).await.unwrap().id, cluster.members[0].id);
}

/// Peer service of a blank member, which can belong to any shard.
struct BlankService;

impl PeerService for BlankService {
    fn serve(&self, _request: PeerRequest, reply: Responder) {
        reply.refuse(PeerRefusal::Closed);
    }

    fn serve_appends(&self, _requests: mpsc::Receiver<(PeerRequest, Responder)>) {}

    fn is_blank(&self) -> bool {
        true
    }
}

/// The member is blank, with a valid certificate of the right cluster. Only its shard differs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_of_another_shard_is_never_admitted() {
    let cluster = TestCluster::formed(3).await;
    let certificates = cluster.certificates("elsewhere", MEMBER);
    for (shard, is_admitted) in [(5, false), (0, true)] {
        let outsider = external_transport(&certificates, CLUSTER, shard).await;
        outsider.set_service(Some(Arc::new(BlankService)));
        let address = MemberAddress {
            id: outsider.id(),
            name: "foreign".to_owned(),
            peer: outsider.local_address().unwrap().to_string(),
            voter: false,
        };
        if !is_admitted {
            let addresses = [cluster.members[0].address.clone()];
            let message = "shard 0, but this member belongs to shard 5";
            let request = JoinRequest {
                credential: JoinCredential::Replaces(cluster.members[1].id),
                member: address.clone(),
            };
            let result = raft::join(&outsider, &addresses, &request, deadline()).await;
            assert!(
                result.as_ref().is_err_and(|error| error.to_string().contains(message)),
                "{result:?}"
            );
            let request = ReleaseRequest {
                old: Some(cluster.members[1].id),
                name: "m2".to_owned(),
                check_only: false,
            };
            let result = raft::release(&outsider, &addresses, &request, Duration::from_secs(1)).await;
            assert!(
                result.as_ref().is_err_and(|error| error.to_string().contains(message)),
                "{result:?}"
            );
        }
        let result = cluster.group(0).change_members(MemberChange::AddLearner(address), deadline()).await;
        if is_admitted {
            assert_eq!(result, Ok(()), "a member of the same shard is admitted");
            continue;
        }
        let message = "shard 5, but this member belongs to shard 0";
        assert_refused(result, MembershipRefusal::Unreachable, &[message]);
        assert_eq!(cluster.group(0).status().members.len(), 3);
    }
}
