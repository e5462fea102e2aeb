//! Turns the changes that a feed has read into a page of events. It reuses the encodings of the tenant's other feeds, and shares its own.

use std::{collections::VecDeque, ops::ControlFlow, sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    app::{blocking::blocking, service::App},
    changefeed::{ChangePage, EncodedEvent, ReadLimits, SharedEvents, Subscriber},
    limits::fair_share::Share,
    protocol::problem::Failure,
    state::Change,
};

/// The fixed cost of encoding a change, as the bytes of a value that take equally long.
const WORK_PER_CHANGE: u64 = 512;
/// The work that a page may do on an async thread: a few dozen small changes.
pub(super) const INLINE_WORK: u64 = 32 << 10;
/// The largest change that is shared. A larger one is encoded by each feed, and only after its memory is reserved.
const MAX_SHARED_BYTES: u64 = 256 << 10;
/// The largest page whose encoded events are copied on an async thread.
const MAX_INLINE_COPY_BYTES: u64 = 256 << 10;

/// An encoding of changes. The result must depend on nothing but the change, because feeds of different callers share it.
pub trait EventFormat: Clone + Send + Sync + 'static {
    /// Distinguishes the format from all others.
    fn id(&self) -> u8;

    /// Appends the events of a change.
    fn write(&self, out: &mut Vec<u8>, change: &Change);

    /// Returns the bytes that a change counts against the limit of a page, at least its encoded length. `text` is its encoding, if known.
    fn size(&self, change: &Change, text: Option<&[u8]>) -> u64;
}

/// One change in a page.
pub enum FeedEvent {
    /// Ready to be copied into the response.
    Encoded(Arc<[u8]>),
    /// Too large to be encoded in advance.
    Large(Box<Change>),
}

impl FeedEvent {
    /// Appends the event. `format` must be the one that the page was read with.
    pub fn write(&self, out: &mut Vec<u8>, format: &impl EventFormat) {
        match self {
            FeedEvent::Encoded(text) => out.extend_from_slice(text),
            FeedEvent::Large(change) => format.write(out, change),
        }
    }
}

/// A `put` event without its value.
pub(super) struct OmittedValue {
    pub(super) key: Arc<str>,
    pub(super) revision: u64,
}

/// A page of changes, with the memory reserved for its response.
#[derive(Default)]
pub struct FeedPage {
    /// Sorted by revision.
    pub events: Vec<FeedEvent>,
    /// Upper bound of their encoded size.
    pub bytes: u64,
    /// Memory for the response, or `None` if it is small.
    pub share: Option<Share>,
    /// Empty unless the page leads to a whole state.
    pub(super) omitted: Vec<OmittedValue>,
}

impl FeedPage {
    /// Whether writing the events takes too long for an async thread.
    pub fn is_large(&self) -> bool {
        self.bytes > MAX_INLINE_COPY_BYTES || self.events.iter().any(|event| matches!(event, FeedEvent::Large(_)))
    }
}

/// A change that is not in the page yet.
struct Pending {
    change: Change,
    encoded: Option<EncodedEvent>,
    /// Whether the encoding is added to the shared events.
    is_shared: bool,
}

/// Builds a page in steps of bounded work.
pub(super) struct PageBuilder<F> {
    format: F,
    shared: SharedEvents,
    limits: ReadLimits,
    pending: VecDeque<Pending>,
    /// Counts an `expire` that precedes a put as well.
    event_count: usize,
    /// The revision of the last change in the page.
    last_revision: u64,
    /// The revision that the read reached, or `None` if some of its changes were left out.
    read_through: Option<u64>,
    /// Whether to fill [`FeedPage::omitted`], which decodes each header.
    pub(super) lists_omitted: bool,
    pub(super) page: FeedPage,
}

impl<F: EventFormat> PageBuilder<F> {
    /// Starts a page from changes that `subscriber` has read and that its caller may see.
    pub(super) fn new(read: ChangePage, limits: ReadLimits, format: F, subscriber: &Subscriber) -> Self {
        let is_shared = subscriber.open_feeds() > 1;
        let pending = read.changes.into_iter().map(|change| Pending {
            change,
            encoded: None,
            is_shared,
        });
        let mut builder = PageBuilder {
            shared: subscriber.shared_events(format.id()),
            format,
            limits,
            event_count: 0,
            last_revision: 0,
            read_through: Some(read.through),
            lists_omitted: false,
            page: FeedPage {
                events: Vec::with_capacity(pending.len()),
                ..FeedPage::default()
            },
            pending: pending.collect(),
        };
        builder.find_shared();
        builder
    }

    /// Takes the encodings that other feeds have made so far.
    pub(super) fn find_shared(&mut self) {
        let missing = self.pending.iter_mut().filter(|pending| pending.encoded.is_none());
        self.shared
            .find(missing.map(|pending| (pending.change.revision, &mut pending.encoded)));
    }

    /// Fills in the values that the history omits: paged collections, and large values of which a put changed only the metadata or the
    /// expiry. The store still has such a value, unless it has changed since.
    pub(super) async fn fill_values(&mut self, app: &App, timeout: Duration) -> Result<(), Failure> {
        let mut bytes = 0;
        let mut filled = 0;
        for pending in &mut self.pending {
            let change = &mut pending.change;
            if pending.encoded.is_none()
                && let Some(written) = change.fillable_header()
            {
                let fits = filled == 0 || bytes + written.value_length() <= self.limits.bytes;
                let tenant = change.tenant;
                let key = Arc::clone(&change.key);
                let view = app.unlocked_view(app.latest_view(), tenant, Instant::now() + timeout).await?;
                let read = move || match view.header(tenant, &key)?.filter(|current| current.has_value_of(&written)) {
                    None => Ok(ControlFlow::Continue(None)),
                    Some(current) if fits => Ok(ControlFlow::Continue(Some(view.with_value(tenant, &key, current)?))),
                    Some(_) => Ok(ControlFlow::Break(())),
                };
                let ControlFlow::Continue(found) = blocking(&app.pools.points, tenant, Instant::now() + timeout, read).await? else {
                    break;
                };
                change.value = found.filter(|record| record.omission().is_none()).map(|record| record.value);
                // The event depends on the time of this read.
                pending.is_shared = false;
            }
            bytes += change.bytes();
            filled += 1;
        }
        if filled < self.pending.len() {
            self.pending.truncate(filled);
            self.read_through = None;
        }
        Ok(())
    }

    /// Adds changes until the page is complete or encoding would exceed `budget`, in the unit of [`INLINE_WORK`].
    pub(super) fn encode(&mut self, mut budget: u64) {
        let mut buffer = Vec::new();
        let mut new_events = Vec::new();
        while let Some(pending) = self.pending.pop_front() {
            let work = pending.change.bytes() + WORK_PER_CHANGE;
            if pending.encoded.is_none() && work > budget {
                self.pending.push_front(pending);
                break;
            }

            let Pending {
                change,
                encoded,
                is_shared,
            } = pending;
            let revision = change.revision;
            let event_count = change.event_count();
            let omitted = (self.lists_omitted && change.omits_value()).then(|| Arc::clone(&change.key));
            let (size, event) = match encoded {
                Some(EncodedEvent { text, size }) => (size, FeedEvent::Encoded(text)),
                None if change.bytes() > MAX_SHARED_BYTES => (self.format.size(&change, None), FeedEvent::Large(Box::new(change))),
                None => {
                    budget -= work;
                    buffer.clear();
                    self.format.write(&mut buffer, &change);
                    let text = Arc::<[u8]>::from(buffer.as_slice());
                    let size = self.format.size(&change, Some(&buffer));
                    if is_shared {
                        let text = Arc::clone(&text);
                        new_events.push((revision, EncodedEvent { text, size }));
                    }
                    (size, FeedEvent::Encoded(text))
                }
            };

            // The first event of a page is added even if it exceeds a limit.
            self.event_count += event_count;
            let fits = self.page.bytes + size <= self.limits.bytes && self.event_count <= self.limits.changes;
            if !(fits || self.page.events.is_empty()) {
                self.pending.clear();
                self.read_through = None;
                break;
            }
            self.page.events.push(event);
            self.page.omitted.extend(omitted.map(|key| OmittedValue { key, revision }));
            self.page.bytes += size;
            self.last_revision = revision;
        }

        self.shared.insert(new_events);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether the page leaves out some of the changes that were read.
    pub(super) fn is_truncated(&self) -> bool {
        self.read_through.is_none()
    }

    /// Returns the revision after which the next page starts, once this one is complete.
    pub(super) fn through(&self) -> u64 {
        self.read_through.unwrap_or(self.last_revision)
    }

    /// Returns the memory for the page so far and for the changes that remain.
    pub(super) fn memory(&self) -> u64 {
        self.page.bytes + self.pending.iter().map(|pending| pending.change.bytes()).sum::<u64>()
    }
}
