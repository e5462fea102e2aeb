use hyper::{Response, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use kvfleet_api::admin::EPOCH_HEADER;
use kvfleet_client::admin;
use kvfleet_identity::{Authority, Role, TlsMaterial};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::runtime::lease::guard::ClockReading;

const CLUSTER: &str = "0b0e7c1e-5a3f-4c57-9d56-1f0a6c1d2e3f";

/// The connection number and the epoch of each call.
type Calls = Arc<Locked<Vec<(u32, u64)>>>;

/// Starts a member that responds to every request with an empty list, and returns a fenced client for it.
async fn fake_member(guard: &LeaseGuard) -> (AdminClient, SocketAddr, Calls) {
    let authority = Authority::create(CLUSTER, None).unwrap();
    let [member_tls, operator] = [Role::Member, Role::Operator].map(|role| {
        let pair = authority.issue(role.identity(CLUSTER), &[], None).unwrap();
        AdminTls {
            ca_pem: authority.pair().certificate.clone().into(),
            cert_pem: pair.certificate.into(),
            key_pem: pair.key.into(),
        }
    });
    let material = TlsMaterial::from_pem(&member_tls.ca_pem, &member_tls.cert_pem, &member_tls.key_pem).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(material.server(CLUSTER, &[Role::Operator]).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, calls) = (listener.local_addr().unwrap(), Calls::default());
    let recorded = calls.clone();
    tokio::spawn(async move {
        for number in 0.. {
            let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            let recorded = recorded.clone();
            let service = service_fn(move |request| {
                recorded
                    .lock()
                    .push((number, request.headers()[EPOCH_HEADER].to_str().unwrap().parse().unwrap()));
                std::future::ready(Response::builder().body("[]".to_owned()))
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    let client = AdminClient::new(&operator, CLUSTER).unwrap();
    (client.with_fence(Epoch::new(guard.clone())), address, calls)
}

#[tokio::test]
async fn calls_reuse_the_connection_and_are_fenced() {
    let guard = LeaseGuard::new(Duration::from_secs(60), ClockReading::now());
    let (client, address, calls) = fake_member(&guard).await;
    client.tenants(address).await.unwrap();
    client.transfer_leadership(address).await.unwrap();
    guard.end();
    assert!(matches!(client.transfer_leadership(address).await, Err(admin::Error::Fenced)));
    client.tenants(address).await.unwrap();
    assert_eq!(*calls.lock(), [(0, guard.epoch()); 3]);
}
