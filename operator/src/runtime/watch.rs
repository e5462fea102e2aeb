//! How every watch is opened, so that it is current again within 30 s of any trouble's end.
//!
//! In: an API and a selector. Out: its events. Absent: stores.

use std::{
    fmt::Debug,
    time::{Duration, Instant},
};

use futures::Stream;
use kube::{
    Api, Resource,
    runtime::{
        WatchStreamExt,
        utils::Backoff,
        watcher::{self, Event},
    },
};
use serde::de::DeserializeOwned;

use crate::error::chain;

/// The API server ends a watch after this, and it is resumed without a list. One that is silent 5 s longer has a dead connection.
const WATCH_TIMEOUT_SECONDS: u32 = 20;
/// A page is in memory untrimmed, as text and as objects.
const PAGE_SIZE: u32 = 100;
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

pub fn config() -> watcher::Config {
    watcher::Config::default().timeout(WATCH_TIMEOUT_SECONDS).page_size(PAGE_SIZE)
}

/// Never ends. After an error it pauses and goes on.
pub fn events<K>(api: Api<K>, config: watcher::Config) -> impl Stream<Item = watcher::Result<Event<K>>> + Send
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    watcher::watcher(api, config).backoff(WatchBackoff(None))
}

pub fn log_error<K: Resource<DynamicType = ()>>(error: &watcher::Error) {
    tracing::warn!(kind = %K::kind(&()), error = %chain(error), "a watch broke and is begun again");
}

/// The last pause, and when it began.
struct WatchBackoff(Option<(Duration, Instant)>);

impl Iterator for WatchBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        let recent = self.0.filter(|(_, at)| at.elapsed() < MAX_BACKOFF * 4);
        let delay = recent.map_or(MIN_BACKOFF, |(last, _)| MAX_BACKOFF.min(last * 2));
        self.0 = Some((delay, Instant::now()));
        Some(delay)
    }
}

impl Backoff for WatchBackoff {
    /// Only time resets it: a list that fails also begins with an event, which counts as a success.
    fn reset(&mut self) {}
}
