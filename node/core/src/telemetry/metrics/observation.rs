//! A completed request as metrics record it, and the buckets of its latency.

use std::time::Duration;

use kvfleet_api::{Code, path};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// One completed request.
#[derive(Clone, Copy, Debug)]
pub struct Observation {
    /// The route template (`/keys/{key}`), never the actual path.
    pub route: &'static str,
    /// The method, or `OTHER` for an unknown one.
    pub method: &'static str,
    pub status: u16,
    /// The error code, or `None` for a status below 400.
    pub code: Option<Code>,
    /// Time from the request head to the response head, without the waits for the client to send the body.
    pub elapsed: Duration,
}

impl Observation {
    /// Whether the duration is a latency. On the other routes, the client determines it by its wait time or the size of its data.
    pub fn is_timed(&self) -> bool {
        !matches!(self.route, path::CHANGES | path::EXPORT | path::IMPORT)
    }

    /// Whether the tenant's rate limit has refused the request. The routes for accounts use the same code for their own limits.
    pub fn is_rate_limited(&self) -> bool {
        use path::{AUDIT, LOGIN, LOGOUT, REFRESH, REGISTER, TOKEN, TOKENS, USER, USERS};

        self.code == Some(Code::RateLimited) && ![TOKENS, TOKEN, USERS, USER, AUDIT, REGISTER, LOGIN, REFRESH, LOGOUT].contains(&self.route)
    }
}

/// 0.25 ms to 8.2 s in powers of two. A cached read falls in the first bucket, and the default timeout of 5 s in the last finite one.
pub(super) fn latency_buckets() -> impl Iterator<Item = f64> {
    exponential_buckets(0.000_25, 2.0, 16)
}

pub(super) fn latency_histogram() -> Histogram {
    Histogram::new(latency_buckets())
}
