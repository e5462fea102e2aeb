//! Tests the fetcher against an HTTPS issuer on loopback, and the schedule of the cache on a paused clock.

#[path = "../../../tests/support/issuer.rs"]
mod issuer;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use serde_json::json;

use self::issuer::{DISCOVERY, TestIssuer, authority, new_jwks};
use super::{https::MAX_BODY_BYTES, *};

/// Occurs in every bad response, and must occur in no error.
const MARKER: &str = "internal-data";

impl TestIssuer {
    async fn fetch(&self) -> Result<IssuerKeys, FetchError> {
        discovery::oidc(&self.url, Some(&self.ca), std::slice::from_ref(&self.address)).await
    }

    async fn assert_fails(&self, expected: &str) {
        let error = self.fetch().await.unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(MARKER), "{error}");
    }
}

#[tokio::test]
async fn fetched_keys_change_only_when_the_issuer_changes_a_key() {
    let first = new_jwks();
    let second = new_jwks();
    let issuer = TestIssuer::start(&first).await;
    let fetched = issuer.fetch().await.unwrap();
    assert_eq!((&fetched.url, &fetched.jwks), (&issuer.url, &first));

    let mut one = first["keys"][0].clone();
    let two = &second["keys"][0];
    issuer.respond("/keys", "200 OK", &json!({ "keys": [one, two] }).to_string());
    let both = issuer.fetch().await.unwrap();
    assert_eq!(both.jwks["keys"].as_array().unwrap().len(), 2);

    one["d"] = json!("private");
    let reordered = json!({ "keys": [two, { "kty": "oct", "k": "c2VjcmV0" }, one] });
    issuer.respond("/keys", "200 OK", &format!("\u{feff}{reordered:#}\r\n"));
    assert_eq!(issuer.fetch().await.unwrap(), both);
}

#[tokio::test]
async fn url_with_trailing_slash_and_edited_ca_bundle_work() {
    let mut issuer = TestIssuer::start(&new_jwks()).await;
    issuer.announce(&format!("{}/", issuer.url), &format!("{}/keys", issuer.url));
    issuer.url.push('/');
    issuer.ca = format!("\u{feff}{}", issuer.ca.replace('\n', " \r\n  "));
    assert_eq!(issuer.fetch().await.unwrap().url, issuer.url);
}

#[tokio::test]
async fn host_that_is_not_allowed_is_never_contacted() {
    let issuer = TestIssuer::start(&new_jwks()).await;
    let other = TestIssuer::start(&new_jwks()).await;
    for allowed in [Vec::new(), vec![issuer.address.clone()]] {
        let error = discovery::oidc(&other.url, Some(&other.ca), &allowed).await.unwrap_err();
        assert!(error.to_string().contains("oidc.allowedHosts"), "{error}");
    }
    for (jwks_uri, expected) in [
        (format!("{}/{MARKER}", other.url), "oidc.allowedHosts"),
        (format!("https://{}@{}/keys", issuer.address, other.address), "not an https URL"),
        (format!("http://{}/keys", issuer.address), "not an https URL"),
    ] {
        issuer.announce(&issuer.url, &jwks_uri);
        issuer.assert_fails(expected).await;
    }
    assert_eq!(other.connections.load(SeqCst), 0);
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let issuer = TestIssuer::start(&new_jwks()).await;
    issuer.respond(&format!("/{MARKER}"), "200 OK", &new_jwks().to_string());
    issuer.respond("/keys", &format!("302 Found\r\nlocation: {}/{MARKER}", issuer.url), "");
    issuer.assert_fails("redirect (302)").await;
    assert_eq!(issuer.connections.load(SeqCst), 2);
}

#[tokio::test]
async fn discovery_document_of_another_issuer_is_rejected() {
    let issuer = TestIssuer::start(&new_jwks()).await;
    issuer.announce(&format!("{}/{MARKER}", issuer.url), &format!("{}/keys", issuer.url));
    issuer.assert_fails("names another issuer").await;
}

#[tokio::test]
async fn bad_responses_are_reported_without_quoting_them() {
    let issuer = TestIssuer::start(&new_jwks()).await;
    let padded = |length: usize| {
        let keys = new_jwks().to_string();
        format!("{keys}{}", " ".repeat(length - keys.len()))
    };
    issuer.respond("/keys", "200 OK", &padded(MAX_BODY_BYTES));
    issuer.fetch().await.unwrap();
    let mut bloated = new_jwks();
    bloated["keys"][0]["x"] = json!(format!("{}{}", bloated["keys"][0]["x"].as_str().unwrap(), "=".repeat(40_000)));
    for (path, head, body, expected) in [
        ("/keys", "200 OK", padded(MAX_BODY_BYTES + 1), "larger than 256 KiB"),
        ("/keys", "200 OK", bloated.to_string(), "more than 32 KiB"),
        ("/keys", "200 OK", MARKER.to_owned(), "not a JWK set"),
        ("/keys", "200 OK", json!({ "keys": [MARKER] }).to_string(), "no signing key"),
        ("/keys", &format!("500 {MARKER}"), MARKER.to_owned(), "status 500"),
        ("/keys", MARKER, String::new(), "does not speak HTTP"),
        (DISCOVERY, "200 OK", json!(MARKER).to_string(), "not a JSON object"),
    ] {
        issuer.respond(path, head, &body);
        issuer.assert_fails(expected).await;
    }
}

#[tokio::test]
async fn stalled_response_times_out() {
    let issuer = TestIssuer::start(&new_jwks()).await;
    let incomplete = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{".to_owned();
    issuer.responses.lock().unwrap().insert(DISCOVERY.to_owned(), incomplete);
    issuer.assert_fails("no complete response within 5 s").await;
}

#[tokio::test]
async fn server_must_have_a_certificate_of_a_trusted_ca() {
    let mut issuer = TestIssuer::start(&new_jwks()).await;
    let public = discovery::oidc(&issuer.url, None, std::slice::from_ref(&issuer.address)).await;
    assert!(public.unwrap_err().to_string().contains("not signed by a trusted CA"));
    issuer.ca = authority().pair().certificate.clone();
    issuer.assert_fails("not signed by a trusted CA").await;
    issuer.ca = MARKER.to_owned();
    issuer.assert_fails("caBundle holds no usable certificate").await;
}

#[derive(Default)]
struct Clusters {
    is_deleted: AtomicBool,
    notifications: AtomicUsize,
}

impl Subscribers for Clusters {
    fn uses(&self, _: &Key, _: &Source) -> bool {
        !self.is_deleted.load(SeqCst)
    }

    fn notify(&self, _: &Key) {
        self.notifications.fetch_add(1, SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn cache_shares_fetches_keeps_good_keys_and_notifies_only_of_changes() {
    let cache = IssuerCache::default();
    let clusters = Clusters::default();
    let fetches = AtomicUsize::new(0);
    let served = Locked::new(Some(json!(1)));
    let fetch = |source| {
        let served = &served;
        let fetches = &fetches;
        async move {
            // A source that hangs delays no other.
            let Source::Oidc { url, .. } = source else {
                return std::future::pending().await;
            };
            fetches.fetch_add(1, SeqCst);
            let jwks = served.lock().clone().ok_or(FetchError::WrongIssuer)?;
            Ok(IssuerKeys { url, jwks })
        }
    };
    let get = |name: &str| {
        let url = "https://id.example.org".to_owned();
        let ca_bundle = None;
        let fetched = cache.get(&("apps".to_owned(), name.to_owned()), Source::Oidc { url, ca_bundle });
        (fetched.keys.map(|keys| keys.jwks.clone()), fetched.error.is_some())
    };
    let counts = || (fetches.load(SeqCst), clusters.notifications.load(SeqCst));
    let seconds = |seconds| sleep(Duration::from_secs(seconds));
    let test = async {
        assert_eq!([get("one"), get("two")], [(None, false), (None, false)]);
        cache.wait_for_kubernetes().await;
        assert_eq!((get("one"), counts()), ((Some(json!(1)), false), (1, 2)));
        seconds(60).await;
        assert_eq!(counts(), (2, 2));

        *served.lock() = None;
        seconds(60).await;
        assert_eq!((get("one"), counts()), ((Some(json!(1)), false), (3, 2)), "one failure");
        seconds(60).await;
        assert_eq!((get("one"), counts().1), ((Some(json!(1)), true), 4));

        *served.lock() = Some(json!(2));
        seconds(61).await;
        assert_eq!((get("one"), counts().1), ((Some(json!(2)), false), 6));

        *served.lock() = Some(json!(3));
        let url = "https://id.example.org".to_owned();
        let before = counts().0;
        let source = Source::Oidc { url, ca_bundle: None };
        for _ in 0..250 {
            assert_eq!(cache.refresh(&source).await.unwrap().jwks, json!(3));
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(counts().0 - before, 3, "requested fetches in 25 s");

        clusters.is_deleted.store(true, SeqCst);
        seconds(61).await;
        assert_eq!(cache.entries.lock().keys().collect::<Vec<_>>(), [&Source::Kubernetes]);
    };
    tokio::select! {
        () = cache.run_with(&clusters, fetch) => unreachable!(),
        () = test => {}
    }
}
