//! Handles SIGTERM and SIGINT on a dedicated thread, so that the process exits even if startup hangs in a system call.
//!
//! `main` installs the handlers first: the kernel drops signals that PID 1 of a container does not handle, and the kubelet sends only one.

use std::time::Duration;

use tokio::{
    runtime::Builder,
    signal::unix::{SignalKind, signal},
    sync::watch,
};

/// Counts the shutdown signals received. Clones share the count.
#[derive(Clone, Debug)]
pub struct Signals {
    count: watch::Receiver<u32>,
    grace_period: watch::Sender<Option<Duration>>,
}

impl Signals {
    /// Installs the handlers. Until the lifecycle starts, a signal exits the process immediately.
    pub fn install() -> std::io::Result<Signals> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (mut terminate, mut interrupt) = {
            let _entered = runtime.enter();
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
        };
        let (sender, count) = watch::channel(0);
        let (grace_period, current_grace) = watch::channel(Some(Duration::ZERO));
        let listen = async move {
            loop {
                let kind = tokio::select! {
                    _ = terminate.recv() => SignalKind::terminate(),
                    _ = interrupt.recv() => SignalKind::interrupt(),
                };
                sender.send_modify(|count| *count += 1);
                let Some(grace_period) = *current_grace.borrow() else { continue };
                tokio::time::sleep(grace_period).await;
                if current_grace.borrow().is_some() {
                    // The exit code that shells report for a process killed by this signal.
                    std::process::exit(128 + kind.as_raw_value());
                }
            }
        };
        let thread = std::thread::Builder::new().name("signals".to_owned());
        thread.spawn(move || runtime.block_on(listen))?;
        Ok(Signals { count, grace_period })
    }

    /// Sets the time between a signal and a forced exit. `None` disables the forced exit.
    pub(super) fn set_grace_period(&self, grace_period: Option<Duration>) {
        self.grace_period.send_replace(grace_period);
    }

    /// Resolves after the first signal.
    pub async fn shutdown_requested(&self) {
        self.wait_for_count(1).await;
    }

    /// Resolves after the second signal, which requests an immediate shutdown.
    pub async fn second_signal(&self) {
        self.wait_for_count(2).await;
    }

    async fn wait_for_count(&self, min: u32) {
        let mut count = self.count.clone();
        if count.wait_for(|count| *count >= min).await.is_err() {
            // Unreachable: the signal thread holds the sender for the lifetime of the process.
            std::future::pending::<()>().await;
        }
    }
}
