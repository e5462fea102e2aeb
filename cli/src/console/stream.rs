//! The event stream of a tab: one line of JSON per update, with the regions of the page that changed.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures::Stream;
use tokio::{
    sync::{OwnedSemaphorePermit, watch},
    time::{Instant, sleep_until, timeout_at},
};

use super::{access::Mode, data::Data, page, route::Route, view};

/// Limits a tab to four updates a second.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Ages advance even if no data changes.
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// The first update waits this long for data, so that a fast page shows no placeholders.
const FIRST_UPDATE_WAIT: Duration = Duration::from_millis(200);

type Regions = BTreeMap<&'static str, String>;

struct Tab {
    data: Arc<Data>,
    mode: Mode,
    route: Option<Route>,
    updates: watch::Receiver<()>,
    sent: Option<(Instant, Regions)>,
    _permit: OwnedSemaphorePermit,
}

/// Renders only when the browser has read the previous update, so nothing is queued for a slow tab.
pub fn frames(
    data: Arc<Data>,
    mode: Mode,
    route: Option<Route>,
    permit: OwnedSemaphorePermit,
) -> impl Stream<Item = Result<String, Infallible>> {
    let tab = Tab {
        updates: data.updates(),
        data,
        mode,
        route,
        sent: None,
        _permit: permit,
    };
    futures::stream::unfold(tab, |mut tab| async move { Some((Ok(tab.next_frame().await?), tab)) })
}

impl Tab {
    async fn render(&mut self) -> Option<Regions> {
        self.updates.mark_unchanged();
        let data = Arc::clone(&self.data);
        let mode = self.mode;
        let route = self.route.clone();
        let rendered = tokio::task::spawn_blocking(move || page::render(&data, mode, route.as_ref()));
        rendered.await.ok()
    }

    async fn first_render(&mut self) -> Option<Regions> {
        let deadline = Instant::now() + FIRST_UPDATE_WAIT;
        loop {
            let regions = self.render().await?;
            let is_complete = !regions.values().any(|html| view::has_placeholder(html));
            if is_complete || Instant::now() > deadline || timeout_at(deadline, self.updates.changed()).await.is_err() {
                return Some(regions);
            }
        }
    }

    /// Returns `{}` if nothing changed, which tells the tab that the console is alive.
    async fn next_frame(&mut self) -> Option<String> {
        let (regions, previous) = match self.sent.take() {
            None => (self.first_render().await?, Regions::new()),
            Some((sent_at, previous)) => {
                let _ = timeout_at(sent_at + MAX_INTERVAL, self.updates.changed()).await;
                sleep_until(sent_at + MIN_INTERVAL).await;
                (self.render().await?, previous)
            }
        };
        let changed: BTreeMap<_, _> = regions.iter().filter(|(name, html)| previous.get(*name) != Some(html)).collect();
        let frame = serde_json::to_string(&changed).ok()? + "\n";
        self.sent = Some((Instant::now(), regions));
        Some(frame)
    }
}
