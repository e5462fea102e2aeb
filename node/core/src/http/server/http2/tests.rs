//! Tests one HTTP/2 connection in memory, with simulated time.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::client::conn::http2::{self as client, SendRequest};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::mpsc,
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::*;
use crate::net::connections::{Allowance, ConnectionLimiter};

const WINDOW_BYTES: u32 = 64 << 10;
const HOUR: Duration = Duration::from_secs(3_600);

struct TestConnection {
    task: JoinHandle<()>,
    activity: Arc<ConnectionActivity>,
    stop: watch::Sender<Shutdown>,
}

fn start<F>(handler: impl Fn(Request<Body>) -> F + Send + Sync + 'static) -> (TestConnection, DuplexStream)
where
    F: Future<Output = Response> + Send + 'static,
{
    let (stream, client) = tokio::io::duplex(1 << 20);
    let (stop, stopped) = watch::channel(Shutdown::None);
    let activity = Arc::new(ConnectionActivity::new(Instant::now()));
    let throttle = RefusalThrottle::isolated(Allowance::MULTIPLEXED);
    let task = tokio::spawn(serve(stream, handler, stopped, Arc::clone(&activity), throttle));
    (TestConnection { task, activity, stop }, client)
}

async fn connect(stream: DuplexStream) -> SendRequest<Body> {
    let mut builder = client::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(WINDOW_BYTES);
    let (sender, driver) = builder.handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(driver);
    sender
}

async fn get(sender: &mut SendRequest<Body>, path: &str) -> hyper::Result<Response<Incoming>> {
    let request = Request::get(format!("https://test{path}")).body(Body::empty());
    sender.send_request(request.unwrap()).await
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
}

/// The client's preface with empty settings.
fn preface() -> Vec<u8> {
    [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[])].concat()
}

#[tokio::test(start_paused = true)]
async fn stalled_response_ends_the_connection_and_frees_its_memory() {
    let value = Bytes::from(vec![0; 1 << 20]);
    let served = value.clone();
    let (connection, stream) = start(move |_| std::future::ready(Response::new(Body::from(served.clone()))));
    let mut sender = connect(stream).await;

    let mut slow = get(&mut sender, "/").await.unwrap().into_body();
    while let Some(frame) = slow.frame().await {
        frame.expect("a client that reads slowly gets its response");
        sleep(Duration::from_secs(5)).await;
    }

    let stalled = get(&mut sender, "/").await.unwrap();
    let since = Instant::now();
    let ended = timeout(HOUR, connection.task).await;
    assert!(matches!(since.elapsed().as_secs(), 30..=35), "open for {:?}", since.elapsed());
    ended.unwrap().unwrap();
    assert!(value.is_unique());
    assert!(stalled.into_body().collect().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn connection_is_idle_only_after_its_last_stream() {
    let (connection, stream) = start(async |request| match request.uri().path() {
        "/feed" => Response::new(Body::from_stream(futures::stream::pending::<std::io::Result<Bytes>>())),
        _ => Response::new(Body::from("value")),
    });
    let mut sender = connect(stream).await;
    let feed = get(&mut sender, "/feed").await.unwrap();
    get(&mut sender, "/key").await.unwrap().into_body().collect().await.unwrap();
    sleep(4 * HEAD_TIMEOUT).await;
    assert!(!connection.activity.is_between_requests() && !connection.task.is_finished());

    drop(feed);
    let since = Instant::now();
    sleep(CHECK_INTERVAL).await;
    assert!(connection.activity.is_between_requests());
    timeout(HOUR, connection.task).await.unwrap().unwrap();
    assert!((75..=80).contains(&since.elapsed().as_secs()), "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn silent_client_holds_neither_its_connection_nor_a_shutdown() {
    let (connection, _client) = start(async |_| Response::default());
    let since = Instant::now();
    timeout(HOUR, connection.task).await.unwrap().unwrap();
    assert!(since.elapsed() <= HEAD_TIMEOUT + 2 * GOAWAY_GRACE);

    let (connection, mut client) = start(async |_| Response::default());
    client.write_all(&preface()).await.unwrap();
    Shutdown::Graceful.request(&connection.stop);
    timeout(2 * GOAWAY_GRACE, connection.task).await.unwrap().unwrap();
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    let goaway = frame(7, 0, 0, &[0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
    assert!(received.windows(goaway.len()).any(|bytes| bytes == goaway), "{received:?}");
}

#[tokio::test(start_paused = true)]
async fn connection_close_becomes_goaway() {
    let (connection, stream) = start(async |_| Response::builder().header("connection", "close").body(Body::from("bye")).unwrap());
    let mut sender = connect(stream).await;
    let response = get(&mut sender, "/").await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "bye");
    timeout(2 * GOAWAY_GRACE, connection.task).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn streams_beyond_the_limit_wait() {
    let (arrivals, mut arrived) = mpsc::unbounded_channel();
    let (_connection, stream) = start(move |_| {
        arrivals.send(()).unwrap();
        async {
            sleep(Duration::from_secs(10)).await;
            Response::default()
        }
    });
    let sender = connect(stream).await;
    // Lets the client receive the settings.
    sleep(CHECK_INTERVAL).await;
    let requests = vec![sender; 150].into_iter();
    let requests = requests.map(|mut sender| tokio::spawn(async move { get(&mut sender, "/").await.unwrap().status() }));
    let requests: Vec<_> = requests.collect();
    sleep(CHECK_INTERVAL).await;
    assert_eq!(arrived.recv_many(&mut Vec::new(), 150).await, 100);
    for request in requests {
        assert_eq!(request.await.unwrap(), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn body_of_a_reset_stream_is_not_complete() {
    let (results, mut result) = mpsc::unbounded_channel();
    let (_connection, mut client) = start(move |request| {
        let results = results.clone();
        async move {
            let body = request.into_body().collect().await;
            results.send(body.ok().map(|body| body.to_bytes())).unwrap();
            Response::default()
        }
    });
    client.write_all(&preface()).await.unwrap();
    // DATA with END_STREAM, and RST_STREAM with NO_ERROR.
    for (stream, end, expected) in [(1, frame(0, 1, 1, b""), Some("part".into())), (3, frame(3, 0, 3, &[0; 4]), None)] {
        // HPACK's static entries for POST, https and `/`.
        let start = [frame(1, 4, stream, &[0x83, 0x87, 0x84]), frame(0, 0, stream, b"part")];
        client.write_all(&start.concat()).await.unwrap();
        sleep(CHECK_INTERVAL).await;
        client.write_all(&end).await.unwrap();
        assert_eq!(timeout(HOUR, result.recv()).await.unwrap().unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rejected_body_is_discarded_up_to_a_limit() {
    let (_connection, stream) = start(async |_| Response::new(Body::from("rejected")));
    let mut sender = connect(stream).await;
    let (chunks, mut sent) = mpsc::unbounded_channel();
    let endless = futures::stream::repeat_with(move || chunks.send(()).map(|()| Bytes::from_static(&[0; 1 << 20])));
    let request = Request::put("https://test/").body(Body::from_stream(endless)).unwrap();
    let response = sender.send_request(request).await.unwrap();
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "rejected");
    let mut mebibytes = 0;
    // The client drops the body when the stream is reset.
    while sent.recv().await.is_some() {
        mebibytes += 1;
    }
    assert!((64..70).contains(&mebibytes), "{mebibytes}");
    assert!(get(&mut sender, "/").await.is_ok(), "the connection stays open");
}

#[tokio::test(start_paused = true)]
async fn refused_streams_are_delayed_and_only_they_can_be_shed() {
    let (stream, client) = tokio::io::duplex(1 << 20);
    let (_stop, stopped) = watch::channel(Shutdown::None);
    let limiter = ConnectionLimiter::new("data", 1);
    let address = std::net::Ipv4Addr::LOCALHOST.into();
    let slot = limiter.acquire_slot(address).await;
    let id = slot.id();
    let throttle = slot.throttle(Allowance::MULTIPLEXED);
    let handler = |request: Request<Body>| {
        std::future::ready(match request.uri().path() {
            "/feed" => Response::new(Body::from_stream(futures::stream::pending::<std::io::Result<Bytes>>())),
            _ => Response::builder().status(429).body(Body::empty()).unwrap(),
        })
    };
    let task = tokio::spawn(async move { serve(stream, handler, stopped, Arc::clone(slot.activity()), throttle).await });
    limiter.set_task(id, task.abort_handle());
    let mut sender = connect(client).await;
    let start = Instant::now();
    for count in 1..=160 {
        assert_eq!(get(&mut sender, "/").await.unwrap().status(), 429);
        assert_eq!(start.elapsed().is_zero(), count <= 128, "{count}");
    }

    let mut flooder = sender.clone();
    let start = Instant::now();
    let refused = tokio::spawn(async move { get(&mut flooder, "/").await });
    let feed = get(&mut sender, "/feed").await.unwrap();
    assert!(start.elapsed().is_zero(), "other streams do not wait");
    let moment = Duration::from_millis(5);
    assert!(timeout(moment, limiter.acquire_slot(address)).await.is_err(), "the feed is open");
    drop(feed);
    sleep(moment).await;
    timeout(moment, limiter.acquire_slot(address)).await.unwrap();
    assert!(refused.await.unwrap().is_err());
}
