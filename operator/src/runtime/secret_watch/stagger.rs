//! Staggers the Secret watches when there are many namespaces, because each open watch holds a connection of about 60 KiB.
//!
//! Each watch then starts once per [`PERIOD`] and ends after a few seconds. It resumes from the last resource version, so a change is
//! delayed but never missed. Other requests are not delayed.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use hyper::{Request, Response, Uri};
use kube::{Client, client::Body};
use tokio::time::Instant;
use tower::{BoxError, Service};

use crate::runtime::caches::secret_changes::SecretChanges;

/// Up to this many namespaces are watched continuously.
const MAX_CONTINUOUS: usize = 64;
const PERIOD: Duration = Duration::from_secs(30);
/// kube gives a watch 25 s to start, of which the request may take 10 s. A watch whose slot is further away than this gets an empty
/// response after a delay, and kube restarts it from the same version.
const MAX_DELAY: Duration = Duration::from_secs(10);
/// The API server sends a bookmark 2 s before the end, on a 1 s timer. Without a bookmark the version would become too old to resume from.
const SLOT_TIMEOUT: &str = "timeoutSeconds=4";

pub fn wrap(client: Client, secrets: Arc<SecretChanges>) -> Client {
    let namespace = client.default_namespace().to_owned();
    Client::new(
        StaggerService {
            client,
            secrets,
            start: Instant::now(),
        },
        namespace,
    )
}

struct StaggerService {
    client: Client,
    secrets: Arc<SecretChanges>,
    start: Instant,
}

impl Service<Request<Body>> for StaggerService {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Response<Body>, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let slot = next_slot(request.uri(), self.start.elapsed()).filter(|_| self.secrets.namespace_count() > MAX_CONTINUOUS);
        let client = self.client.clone();
        Box::pin(async move {
            if let Some((wait, uri)) = slot {
                if wait > MAX_DELAY {
                    // Half, so that the next start is well before the slot.
                    tokio::time::sleep(MAX_DELAY / 2).await;
                    return Ok(Response::new(Body::empty()));
                }
                *request.uri_mut() = uri;
                tokio::time::sleep(wait).await;
            }
            Ok(client.send(request).await?)
        })
    }
}

/// Returns the delay until a watch's slot, and its URI with the short timeout. Slots are hashed by namespace to spread them over the
/// period.
fn next_slot(uri: &Uri, now: Duration) -> Option<(Duration, Uri)> {
    let query = uri.query().filter(|query| query.contains("watch=true"))?;
    let timeout = query.split('&').find(|parameter| parameter.starts_with("timeoutSeconds="))?;
    let mut hasher = DefaultHasher::new();
    uri.path().hash(&mut hasher);
    let period = PERIOD.as_millis();
    let wait = (u128::from(hasher.finish()) + period - now.as_millis() % period) % period;
    Some((
        Duration::from_millis(wait.try_into().ok()?),
        uri.to_string().replace(timeout, SLOT_TIMEOUT).parse().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use k8s_openapi::api::core::v1::Secret;
    use kube::Api;

    use super::*;
    use crate::runtime::{caches::watch, locked::Locked};

    /// kube drops a watch that has not started in time, and the namespace would then miss its slot.
    #[tokio::test(start_paused = true)]
    async fn slow_watch_runs_in_every_period() {
        const PERIODS: u32 = 10;
        for seconds in 1..10 {
            let served = Arc::new(Locked::new(0));
            let counter = served.clone();
            let server = tower::service_fn(move |request: Request<Body>| {
                let counter = counter.clone();
                async move {
                    let mut body = r#"{"metadata": {"resourceVersion": "7"}, "items": []}"#;
                    if request.uri().query().unwrap().contains("watch=true") {
                        tokio::time::sleep(Duration::from_secs(seconds)).await;
                        *counter.lock() += 1;
                        body = "";
                    }
                    Response::builder().body(Body::from(body.as_bytes().to_vec()))
                }
            });
            let secrets = Arc::new(SecretChanges::default());
            (0..=MAX_CONTINUOUS).for_each(|number| secrets.watch(&number.to_string()));
            let api: Api<Secret> = Api::namespaced(wrap(Client::new(server, "default"), secrets), "a");
            let events = watch::events(api, watch::config()).for_each(|event| async move { drop(event.unwrap()) });
            tokio::time::timeout(PERIOD * PERIODS, events).await.unwrap_err();
            let served = *served.lock();
            assert!(
                (PERIODS - 1..=PERIODS).contains(&served),
                "{served} watches when a start takes {seconds} s"
            );
        }
    }

    #[test]
    fn watch_gets_one_slot_per_period_and_list_is_not_delayed() {
        let uri = |query: &str| format!("/api/v1/namespaces/a/secrets?{query}").parse::<Uri>().unwrap();
        let watch = uri("watch=true&timeoutSeconds=60&resourceVersion=7");
        let (first, short) = next_slot(&watch, Duration::ZERO).unwrap();
        assert_eq!(short, uri("watch=true&timeoutSeconds=4&resourceVersion=7"));
        let ended = first + Duration::from_secs(4);
        assert_eq!(ended + next_slot(&watch, ended).unwrap().0, first + PERIOD);
        assert_eq!(next_slot(&uri("limit=100"), ended), None);
    }
}
