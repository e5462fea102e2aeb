//! Who is not heard.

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
    fleet::{CLUSTER, Fleet, MEMBER, soon, transport_settings, write_certificates},
    refused::refused,
};
use crate::{
    net::tls::TlsDirectory,
    peer::{CallError, Lane, Method, PeerAddress, Refusal, Reply, Request, Service, Transport, TransportSettings},
    raft::{
        self, Admission, Change, JoinRequest, MembershipRefusal, ReleaseRequest,
        engine::{
            encoding::Body,
            types::{Types, vote},
        },
    },
    state::Supported,
};

async fn stranger(directory: &Path, cluster: ClusterId, shard: u32) -> Transport {
    let settings = TransportSettings {
        cluster,
        shard,
        ..transport_settings(0xbad, "stranger", Supported::ALL)
    };
    let tls = TlsDirectory::open(directory, cluster).unwrap();
    Transport::start(settings, "127.0.0.1:0", tls).await.unwrap()
}

/// Connects as a TLS client that believes the members and has no certificate; sends a frame's worth of bytes and counts what comes back.
async fn without_certificate(fleet: &Fleet) -> usize {
    let member = TlsDirectory::open(&fleet.certificates("nobody", MEMBER), CLUSTER).unwrap().client();
    let nobody = ClientConfig::builder_with_provider(Arc::clone(member.crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let mut config = ClientConfig::clone(&member);
    config.client_auth_cert_resolver = nobody.client_auth_cert_resolver;
    let tcp = tokio::net::TcpStream::connect(&fleet.seats[0].address).await.unwrap();
    let name = rustls::pki_types::ServerName::try_from("anybody.invalid").unwrap();
    // In TLS 1.3 the client's side of the handshake is over before the server looks for a certificate.
    let connecting = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, tcp);
    let mut stream = connecting.await.unwrap();
    let _ = stream.write_all(&[0; 64]).await;
    let mut answered = Vec::new();
    let _ = tokio::time::timeout_at(soon(), stream.read_to_end(&mut answered)).await.unwrap();
    answered.len()
}

/// A candidate's question for a vote in term 7.
fn candidate(id: u64) -> Bytes {
    VoteRequest::<Types>::new(vote(7, id, false), None).encode()
}

/// covers row 74
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_of_others_are_refused() {
    let fleet = Fleet::formed(3).await;
    let directory = tempfile::tempdir().unwrap();
    let foreign = ClusterId::from_bytes([9; 16]);
    let foreigner = Identity {
        cluster: foreign,
        ..MEMBER
    };
    let operator = Identity {
        role: Role::Operator,
        ..MEMBER
    };
    let (address, id) = (&fleet.seats[0].address, fleet.seats[0].id);

    // No certificate at all: the handshake ends before anything is asked.
    let answered = without_certificate(&fleet).await;
    assert_eq!(answered, 0, "bytes answered to a caller without a certificate");

    // Another cluster's CA: neither side believes the other.
    let authority = Authority::create(foreign, None).unwrap();
    let path = write_certificates(&directory.path().join("foreign"), &authority, foreigner);
    let outsider = stranger(&path, foreign, 0).await;
    let theirs = outsider.local_address().unwrap().to_string();
    for answer in [
        outsider.identify(address, soon()).await,
        fleet.transport(0).identify(&theirs, soon()).await,
    ] {
        assert!(matches!(answer, Err(CallError::Unreachable { .. })), "{answer:?}");
    }

    // The same CA, a certificate of another cluster, or of the operator: the chain is good, the name is not.
    for (name, identity) in [("other", foreigner), ("operator", operator)] {
        let outsider = stranger(&fleet.certificates(name, identity), CLUSTER, 0).await;
        let answer = outsider.identify(address, soon()).await;
        assert!(
            matches!(answer, Err(CallError::Unreachable { .. } | CallError::Broken { .. })),
            "{name}: {answer:?}"
        );
        let theirs = outsider.local_address().unwrap().to_string();
        let answer = fleet.transport(0).identify(&theirs, soon()).await;
        let Err(CallError::Unreachable { reason, .. }) = answer else {
            panic!("{name}: {answer:?}")
        };
        assert!(reason.contains(&identity.to_string()), "the reason says who was refused: {reason}");
    }

    // A member's certificate is heard: the refusals above are about the certificates.
    let insider = stranger(&fleet.certificates("member", MEMBER), CLUSTER, 0).await;
    assert_eq!(insider.identify(address, soon()).await.unwrap().id, id);
}

/// The check whose absence lost acknowledged writes in a prototype: a blank member at a lost member's address must not vote for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_for_another_member_touches_nothing() {
    let fleet = Fleet::blank(2).await;
    let lost = PeerAddress {
        id: 0xdead,
        address: fleet.seats[1].address.clone(),
    };
    let vote = candidate(fleet.seats[0].id);
    for (lane, method, body) in [
        (Lane::Control, Method::Vote, vote.clone()),
        (Lane::Control, Method::PreVote, vote.clone()),
        (Lane::Log, Method::Append, Bytes::from_static(&[1])),
        (Lane::Calls, Method::Forward, Bytes::new()),
        (Lane::Control, Method::Identify, Bytes::new()),
    ] {
        let answer = fleet.transport(0).call(&lost, lane, method, body, soon()).await;
        let (target, refusal) = (lost.id, Refusal::NotMe);
        assert_eq!(answer, Err(CallError::Refused { target, refusal }), "{method:?}");
    }
    assert_eq!(fleet.group(1).status().term, 0);
    assert!(fleet.transport(0).identify(&lost.address, soon()).await.unwrap().blank);

    // The same vote for the right member is granted: the refusal is about the id.
    let right = PeerAddress {
        id: fleet.seats[1].id,
        ..lost
    };
    let answer = fleet.transport(0).call(&right, Lane::Control, Method::Vote, vote, soon());
    answer.await.unwrap();
    fleet.until(1, "in term 7", |group| group.status().term == 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_that_make_no_sense_are_refused() {
    let vote = candidate(1);
    let fleet = Fleet::formed(3).await;
    let (id, address) = (fleet.seats[1].id, fleet.seats[1].address.clone());
    let peer = PeerAddress { id, address };
    for (lane, method, body) in [
        (Lane::Control, Method::Vote, &b"?"[..]),
        (Lane::Control, Method::Append, &[0, 1, 2][..]),
        (Lane::Log, Method::Append, &[1, 0, 0][..]),
        (Lane::Calls, Method::Forward, &[0, 0, 1, 0, 99][..]),
        (Lane::Calls, Method::ReadIndex, &[8][..]),
        // A vote without its last byte.
        (Lane::Control, Method::Vote, &vote[..vote.len() - 1]),
    ] {
        let body = Bytes::copy_from_slice(body);
        let answer = fleet.transport(0).call(&peer, lane, method, body, soon()).await;
        let (target, refusal) = (peer.id, Refusal::Malformed);
        assert_eq!(answer, Err(CallError::Refused { target, refusal }), "{method:?}");
    }
    fleet.put(1, "still", "there").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_connections_use_new_certificates() {
    let fleet = Fleet::blank(1).await;
    let directory = tempfile::tempdir().unwrap();
    let address = &fleet.seats[0].address;
    // A CA of the same cluster's name, but another one: a rotation that has not reached the fleet.
    let path = write_certificates(directory.path(), &Authority::create(CLUSTER, None).unwrap(), MEMBER);
    let caller = stranger(&path, CLUSTER, 0).await;
    assert!(caller.identify(address, soon()).await.is_err());
    let issued = fleet.certificates("fresh", MEMBER);
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        std::fs::copy(issued.join(file), path.join(file)).unwrap();
    }
    assert_eq!(caller.identify(address, soon()).await.unwrap().id, fleet.seats[0].id);
}

/// A member that has never been in a group, and may be of any shard.
struct Blank;

impl Service for Blank {
    fn serve(&self, _request: Request, reply: Reply) {
        reply.refuse(Refusal::Closed);
    }

    fn appends(&self, _requests: mpsc::Receiver<(Request, Reply)>) {}

    fn is_blank(&self) -> bool {
        true
    }
}

/// Its certificate is good, its cluster is right and it is blank: only the shard tells that its data belongs elsewhere.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_of_another_shard_is_never_taken_in() {
    let fleet = Fleet::formed(3).await;
    let certificates = fleet.certificates("elsewhere", MEMBER);
    for (shard, is_taken) in [(5, false), (0, true)] {
        let outsider = stranger(&certificates, CLUSTER, shard).await;
        outsider.set_service(Some(Arc::new(Blank)));
        let itself = MemberAddress {
            id: outsider.id(),
            name: "stranger".to_owned(),
            peer: outsider.local_address().unwrap().to_string(),
            voter: false,
        };
        if !is_taken {
            let addresses = [fleet.seats[0].address.clone()];
            let words = "of shard 0, and this member is of shard 5";
            let request = JoinRequest {
                by: Admission::Replaces(fleet.seats[1].id),
                itself: itself.clone(),
            };
            let answer = raft::join(&outsider, &addresses, &request, soon()).await;
            assert!(answer.as_ref().is_err_and(|error| error.to_string().contains(words)), "{answer:?}");
            let request = ReleaseRequest {
                old: Some(fleet.seats[1].id),
                name: "m2".to_owned(),
                only_ask: false,
            };
            let answer = raft::release(&outsider, &addresses, &request, Duration::from_secs(1)).await;
            assert!(answer.as_ref().is_err_and(|error| error.to_string().contains(words)), "{answer:?}");
        }
        let answer = fleet.group(0).change_members(Change::AddLearner(itself), soon()).await;
        if is_taken {
            assert_eq!(answer, Ok(()), "the refusals above are about the shard");
            continue;
        }
        let words = "of shard 5, and this member is of shard 0";
        refused(answer, MembershipRefusal::Unreachable, &[words]);
        assert_eq!(fleet.group(0).status().members.len(), 3);
    }
}
