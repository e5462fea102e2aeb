//! Encodes a page of changes, as a JSON document or as a chunk of a stream.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    app::{App, Feed, FeedPage},
    http::response::change::FeedFormat,
    limits::fair_share::Share,
    protocol::problem::Failure,
};

/// Bytes of a JSON response besides its changes.
pub(super) const JSON_OVERHEAD: usize = 64;
/// Time limit for encoding a large batch of changes, or for reading the initial record of a key.
pub(super) const WORK_TIMEOUT: Duration = Duration::from_secs(30);

/// Joins the events of a page, and returns them with their share of memory. A large page is written on another thread.
pub(super) async fn encode(app: &App, feed: &Feed, format: FeedFormat, batch: FeedPage) -> Result<(Vec<u8>, Option<Share>), Failure> {
    let is_large = batch.is_large();
    let FeedPage { events, bytes, share, .. } = batch;
    let through = feed.through();
    let write = move || {
        let mut text = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default() + JSON_OVERHEAD);
        if format != FeedFormat::Json {
            events.iter().for_each(|event| event.write(&mut text, &format));
            return text;
        }
        text.extend_from_slice(b"{\"changes\":[");
        for (index, event) in events.iter().enumerate() {
            if index > 0 {
                text.push(b',');
            }
            event.write(&mut text, &format);
        }
        text.extend_from_slice(format!("],\"revision\":{through}}}").as_bytes());
        text
    };
    let text = if is_large {
        app.run_blocking(feed.admission(), Instant::now() + WORK_TIMEOUT, write).await?
    } else {
        write()
    };
    Ok((text, share))
}
