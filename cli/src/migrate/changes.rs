//! Collects the keys that change in the source, from its keyspace notifications.
//!
//! A thread keeps reading them, because a server disconnects a slow subscriber. A lost connection is an error: it loses notifications.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError, SyncSender},
    },
    time::Duration,
};

use redis::{Value, cmd};

use super::{databases::Databases, endpoint::Endpoint, value::Key};
use crate::{
    connect::redis::{Bytes, RedisServer, Session},
    error::{Error, Result},
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The size of the collected keys at which a pass is interrupted to copy them.
const BACKLOG_BYTES: usize = 32 << 20;
const MAX_BYTES: usize = 1 << 30;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Notifications {
    Checked,
    /// The user has confirmed the setting, in case the source does not reveal it.
    Assumed,
}

impl Notifications {
    /// Returns `Checked` if the source shows that it reports all classes.
    pub fn check(self, source: &mut Endpoint<'_>) -> Result<Self> {
        let has_all = |flags: &str, letters: &str| letters.chars().all(|letter| flags.contains(letter));
        match source.setting("notify-keyspace-events")? {
            Some(flags) if has_all(&flags, "EA") => Ok(Notifications::Checked),
            // These are all classes of Redis 7.0. A newer server has more.
            Some(flags) if has_all(&flags, "Eg$lshzxet") => Ok(Notifications::Assumed),
            Some(flags) => Err(source.unusable(&format!(
                "it does not report all changes; run `CONFIG SET notify-keyspace-events '{flags}EA'` there"
            ))),
            None if source.is_kvrocks => Err(source.unusable("Kvrocks sends no notifications; stop the writers, and omit --follow")),
            None if self == Notifications::Assumed => Ok(self),
            None => Err(source.unusable(
                "it does not allow CONFIG GET; add EA to notify-keyspace-events in its settings, and pass --assume-notifications",
            )),
        }
    }
}

#[derive(Default)]
pub struct Changes {
    pub keys: BTreeSet<Key>,
    /// One of the keys that changed for another reason than their expiry.
    pub written: Option<Key>,
    bytes: usize,
}

pub struct Subscription {
    requests: SyncSender<()>,
    responses: Receiver<Result<Changes>>,
    bytes: Arc<AtomicUsize>,
}

impl Subscription {
    /// Returns when the source has confirmed the subscription. Returns `None` if it is out of memory: Redis 8.8 then accepts none.
    pub fn start(source: &Endpoint<'_>, databases: Databases) -> Result<Option<Self>> {
        let (full_sender, is_full) = mpsc::sync_channel(1);
        let (requests, request_receiver) = mpsc::sync_channel(1);
        let (response_sender, responses) = mpsc::sync_channel(1);
        let bytes = Arc::default();
        let listener = Listener {
            requests: request_receiver,
            responses: response_sender,
            bytes: Arc::clone(&bytes),
            databases,
        };
        let server = source.server.clone();
        let label = format!("the notifications of {}", source.label);
        std::thread::spawn(move || {
            if let Err(error) = listener.run(&server, full_sender) {
                listener.bytes.store(usize::MAX, Ordering::Relaxed);
                // This fails only if the command has already ended.
                let _ = listener.responses.send(Err(error.context(label)));
            }
        });
        if is_full.recv().is_ok() {
            return Ok(None);
        }

        let subscription = Subscription {
            requests,
            responses,
            bytes,
        };
        subscription.take().map(|_| Some(subscription))
    }

    /// Whether [`Self::take`] would return many keys or an error.
    pub fn is_due(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > BACKLOG_BYTES
    }

    /// Returns the changes since the last call, including all that the source has acknowledged by now.
    pub fn take(&self) -> Result<Changes> {
        // If the listener has ended, its error is the response.
        let _ = self.requests.send(());
        self.responses.recv().map_err(Error::other)?
    }
}

struct Listener {
    requests: Receiver<()>,
    responses: SyncSender<Result<Changes>>,
    bytes: Arc<AtomicUsize>,
    databases: Databases,
}

impl Listener {
    /// Signals `is_full` if the source refuses the subscription for lack of memory, and otherwise closes it.
    fn run(&self, server: &RedisServer, is_full: SyncSender<()>) -> Result<()> {
        let mut session = server.connect()?;
        match session.pipeline([cmd("PSUBSCRIBE").arg("__keyevent@*__:*").clone()])?.pop() {
            Some(Value::ServerError(error)) if error.code() == "OOM" => return is_full.send(()).map_err(Error::other),
            reply => session.convert::<()>(reply)?,
        };
        drop(is_full);

        let mut changes = Changes::default();
        loop {
            let request = self.requests.recv_timeout(POLL_INTERVAL);
            self.read_until_now(&mut session, &mut changes)?;
            match request {
                Ok(()) => {
                    self.bytes.store(0, Ordering::Relaxed);
                    self.responses.send(Ok(std::mem::take(&mut changes))).map_err(Error::other)?;
                }
                Err(RecvTimeoutError::Timeout) => self.bytes.store(changes.bytes, Ordering::Relaxed),
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }

    /// The reply to PING follows the notifications of all earlier writes.
    fn read_until_now(&self, session: &mut Session<'_>, changes: &mut Changes) -> Result<()> {
        let mut message: Option<Value> = session.pipeline([cmd("PING")])?.pop();
        loop {
            match session.convert::<Vec<Bytes>>(message)?.as_deref() {
                Some([_, _, channel, name]) => self.record(channel, name, changes),
                Some([kind, ..]) if kind.eq_ignore_ascii_case(b"pong") => return Ok(()),
                _ => return Err(Error::other("a message has an unexpected form")),
            }
            if changes.bytes > MAX_BYTES {
                return Err(Error::other(
                    "keys change faster than they are copied; migrate at a time with fewer writes",
                ));
            }
            message = Some(session.receive()?);
        }
    }

    fn record(&self, channel: &[u8], name: &[u8], changes: &mut Changes) {
        let parse = || {
            let (database, event) = str::from_utf8(channel).ok()?.strip_prefix("__keyevent@")?.split_once("__:")?;
            Some((database.parse().ok()?, event))
        };
        let Some((database, event)) = parse().filter(|(database, event)| self.databases.includes(*database) && *event != "keymiss") else {
            return;
        };
        let key = Key {
            database,
            name: name.to_vec(),
        };
        if event != "expired" {
            changes.written.get_or_insert_with(|| key.clone());
        }
        if changes.keys.insert(key) {
            changes.bytes += name.len() + 2 * size_of::<Key>();
        }
    }
}
