use hyper::{Response, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use kvfleet_api::admin::EPOCH_HEADER;
use kvfleet_client::admin;
use kvfleet_identity::{Authority, Role, TlsMaterial};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::runtime::lease::guard::Moment;

const CLUSTER: &str = "0b0e7c1e-5a3f-4c57-9d56-1f0a6c1d2e3f";

/// Of each call, the number of its connection and its epoch.
type Calls = Arc<Locked<Vec<(u32, u64)>>>;

/// A member that answers everything with an empty list, and a fenced client for it.
async fn member(guard: &LeaseGuard) -> (AdminClient, SocketAddr, Calls) {
    let authority = Authority::create(CLUSTER, None).unwrap();
    let [own, operator] = [Role::Member, Role::Operator].map(|role| {
        let pair = authority.issue(role.identity(CLUSTER), &[], None).unwrap();
        AdminTls {
            ca_pem: authority.pair().certificate.clone().into(),
            cert_pem: pair.certificate.into(),
            key_pem: pair.key.into(),
        }
    });
    let material = TlsMaterial::from_pem(&own.ca_pem, &own.cert_pem, &own.key_pem).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(material.server(CLUSTER, &[Role::Operator]).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, calls) = (listener.local_addr().unwrap(), Calls::default());
    let noted = calls.clone();
    tokio::spawn(async move {
        for number in 0.. {
            let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            let noted = noted.clone();
            let service = service_fn(move |request| {
                noted
                    .lock()
                    .push((number, request.headers()[EPOCH_HEADER].to_str().unwrap().parse().unwrap()));
                std::future::ready(Response::builder().body("[]".to_owned()))
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    let client = AdminClient::new(&operator, CLUSTER).unwrap();
    (client.fenced(Epoch::new(guard.clone())), address, calls)
}

#[tokio::test]
async fn calls_share_a_connection_and_carry_the_epoch_and_none_writes_without_the_lease() {
    let guard = LeaseGuard::new(Duration::from_secs(60), Moment::now());
    let (client, address, calls) = member(&guard).await;
    client.tenants(address).await.unwrap();
    client.transfer_leadership(address).await.unwrap();
    guard.end();
    assert!(matches!(client.transfer_leadership(address).await, Err(admin::Error::Fenced)));
    client.tenants(address).await.unwrap();
    assert_eq!(*calls.lock(), [(0, guard.epoch()); 3]);
}
