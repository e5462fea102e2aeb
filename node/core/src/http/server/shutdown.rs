//! The stages in which a server shuts down, which every connection watches.

use tokio::sync::watch;

/// The requested stage of shutdown. It only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shutdown {
    None,
    /// Clients are told to reconnect, and new connections are still accepted.
    Announced,
    /// Connections close after their current responses.
    Graceful,
}

impl Shutdown {
    /// Advances to this stage, unless a later one was requested.
    pub(super) fn request(self, stop: &watch::Sender<Shutdown>) {
        stop.send_if_modified(|current| {
            let is_later = self > *current;
            *current = self.max(*current);
            is_later
        });
    }

    /// Waits for this stage or a later one. A dropped server stays at the stage that it has reached.
    pub(super) async fn reached(self, stopped: &mut watch::Receiver<Shutdown>) {
        if stopped.wait_for(|current| *current >= self).await.is_err() {
            std::future::pending().await
        }
    }
}
