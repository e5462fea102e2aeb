//! The endpoints of a client, and the connections to the one in use. A client stays with an endpoint until it fails there.

use std::{fmt, ops::Range, sync::Arc, time::Duration};

use kvfleet_api::{Code, path};
use kvfleet_sync::locked::Locked;
use reqwest::{Request, Url};
use tokio::time::Instant;

use super::{error::Error, origin::SecretOrigin};

/// The server's default request timeout plus a margin for the round trip.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
/// A member that reports twice, this far apart, that it cannot reach a leader is probably cut off. A shorter outage is an election, and
/// the next endpoint may be the lost leader.
const CUT_OFF_AFTER: Range<Duration> = Duration::from_secs(3)..Duration::from_secs(15);

/// Creates an empty connection pool. reqwest cannot close the idle connections of a pool, so a suspect pool is replaced.
pub(super) type NewPool = Box<dyn Fn() -> reqwest::Result<reqwest::Client> + Send + Sync>;

/// Selects one of a client's two connection pools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pool {
    Calls,
    /// Only for the renewals of locks, so that other calls cannot occupy its connections.
    Renewals,
}

pub(super) struct Route {
    /// Set if the client follows a Secret.
    origin: Option<SecretOrigin>,
    new_pool: NewPool,
    state: Locked<State>,
}

struct State {
    endpoints: Vec<Url>,
    /// The number of failovers so far, which selects the endpoint.
    failovers: usize,
    /// The start of the first attempt after the last response.
    unanswered_since: Option<Instant>,
    /// The first of the endpoint's recent reports that it cannot reach a leader.
    leaderless_since: Option<Instant>,
    calls: reqwest::Client,
    renewals: reqwest::Client,
}

/// The endpoint and pool that one attempt has used.
#[derive(Debug)]
pub(super) struct Link {
    route: Arc<Route>,
    pool: Pool,
    failovers: usize,
}

/// Parses comma-separated URLs of one scheme and tenant. The result is not empty.
pub(super) fn parse_endpoints(list: &str) -> Result<Vec<Url>, Error> {
    let mut endpoints: Vec<Url> = Vec::new();
    for text in list.split(',').map(|text| text.trim().trim_end_matches('/')) {
        let is_valid = |url: &Url| {
            // With mixed schemes, a failed certificate check would send the token in clear text.
            let matches_first = endpoints
                .first()
                .is_none_or(|first| (first.scheme(), first.path()) == (url.scheme(), url.path()));
            url.path().starts_with(path::TENANTS) && url.query().is_none() && matches_first
        };
        // The arguments may be swapped, and the error must not reveal a token.
        let shown = if text.starts_with("eyJ") { "<a token>" } else { text };
        let url = Url::parse(text).ok().filter(is_valid);
        endpoints.push(url.ok_or_else(|| Error::Endpoint(shown.to_owned()))?);
    }
    Ok(endpoints)
}

impl Route {
    pub(super) fn new(endpoints: Vec<Url>, origin: Option<SecretOrigin>, new_pool: NewPool) -> Result<Self, Error> {
        let state = Locked::new(State {
            endpoints,
            failovers: 0,
            unanswered_since: None,
            leaderless_since: None,
            calls: new_pool()?,
            renewals: new_pool()?,
        });
        Ok(Route { origin, new_pool, state })
    }

    pub(super) fn endpoint_count(&self) -> usize {
        self.state.lock().endpoints.len()
    }

    /// Returns an HTTP client to build requests with.
    pub(super) fn http(&self) -> reqwest::Client {
        self.state.lock().calls.clone()
    }

    /// Directs the request to the endpoint in use, and returns the pool to send it with. Its path, and so its tenant, stays.
    pub(super) async fn direct(self: &Arc<Self>, request: &mut Request, pool: Pool) -> (Link, reqwest::Client) {
        if let Some(origin) = &self.origin
            && let Some(list) = Box::pin(origin.poll()).await
            && let Ok(endpoints) = parse_endpoints(&list)
        {
            self.state.lock().endpoints = endpoints;
        }

        let mut state = self.state.lock();
        // A caller with a short deadline cancels each attempt before it can time out.
        if state.unanswered_since.is_some_and(|since| since.elapsed() > ATTEMPT_TIMEOUT) {
            self.fail_over(&mut state);
        }
        state.unanswered_since.get_or_insert_with(Instant::now);

        let own = request.url();
        let differs = |url: &&Url| (url.scheme(), url.authority()) != (own.scheme(), own.authority());
        let endpoint = state.endpoints.get(state.failovers % state.endpoints.len());
        if let Some(mut url) = endpoint.filter(differs).cloned() {
            url.set_path(own.path());
            url.set_query(own.query());
            *request.url_mut() = url;
        }

        let link = Link {
            route: Arc::clone(self),
            pool,
            failovers: state.failovers,
        };
        match pool {
            Pool::Calls => (link, state.calls.clone()),
            Pool::Renewals => (link, state.renewals.clone()),
        }
    }

    /// Calls may fail because of their own number, so a failover leaves the renewals their connections.
    fn fail_over(&self, state: &mut State) {
        state.failovers += 1;
        state.unanswered_since = None;
        state.leaderless_since = None;
        self.replace(&mut state.calls);
    }

    fn replace(&self, pool: &mut reqwest::Client) {
        match (self.new_pool)() {
            Ok(http) => *pool = http,
            Err(error) => tracing::warn!(%error, "cannot replace the connection pool"),
        }
    }
}

impl State {
    /// Records a report that the member cannot reach a leader, and returns whether it has outlasted an election.
    fn is_cut_off(&mut self) -> bool {
        self.leaderless_since.take_if(|since| since.elapsed() >= CUT_OFF_AFTER.end);
        CUT_OFF_AFTER.contains(&self.leaderless_since.get_or_insert_with(Instant::now).elapsed())
    }
}

impl Link {
    /// Records a response.
    pub(super) fn answered(&self) {
        self.route.state.lock().unanswered_since = None;
    }

    /// Records an error, and returns it. If the member is unavailable, later attempts use new connections to the next endpoint.
    pub(super) fn failed(&self, error: Error) -> Error {
        let mut state = self.route.state.lock();
        let is_unavailable = match &error {
            Error::Refused(problem) if matches!(problem.code, Code::NoLeader | Code::DeadlineExceeded) => state.is_cut_off(),
            Error::Refused(problem) => matches!(problem.code, Code::Draining | Code::Quarantined | Code::TooStale),
            Error::Unexpected { status, .. } => matches!(status, 502..=504),
            error => error.is_transient(),
        };
        if !is_unavailable {
            return error;
        }

        if self.pool == Pool::Renewals {
            self.route.replace(&mut state.renewals);
        }
        // Attempts that fail together cause one failover, and so skip no endpoint.
        if state.failovers == self.failovers {
            self.route.fail_over(&mut state);
        }
        error
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Route")
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}
