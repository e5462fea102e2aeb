//! SIGTERM and SIGINT. `main` catches them before it does anything else: the kernel drops a signal that the first process of a container
//! does not catch, and the kubelet sends only one. They have a thread of their own, so that a start which hangs in a system call ends too.

use std::time::Duration;

use tokio::{
    runtime::Builder,
    signal::unix::{SignalKind, signal},
    sync::watch,
};

/// How often the process was asked to end. A clone sees the same.
#[derive(Clone, Debug)]
pub struct Signals {
    count: watch::Receiver<u32>,
    grace_period: watch::Sender<Option<Duration>>,
}

impl Signals {
    /// Catches the signals from here on. Until a member's life begins, they end the process at once.
    ///
    /// # Errors
    /// When the system refuses.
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
                    // The code that shells give a process which this signal has killed.
                    std::process::exit(128 + kind.as_raw_value());
                }
            }
        };
        let thread = std::thread::Builder::new().name("signals".to_owned());
        thread.spawn(move || runtime.block_on(listen))?;
        Ok(Signals { count, grace_period })
    }

    /// From now on the process has so long after a signal to end by itself; with none, as long as it needs.
    pub(super) fn set_grace_period(&self, grace_period: Option<Duration>) {
        self.grace_period.send_replace(grace_period);
    }

    /// Resolves when the process has been asked to end.
    pub async fn shutdown_requested(&self) {
        self.wait_for_count(1).await;
    }

    /// Resolves when it has been asked a second time: the caller does not want to wait.
    pub async fn second_signal(&self) {
        self.wait_for_count(2).await;
    }

    async fn wait_for_count(&self, min: u32) {
        let mut count = self.count.clone();
        if count.wait_for(|count| *count >= min).await.is_err() {
            // The catching thread lives as long as the process.
            std::future::pending::<()>().await;
        }
    }
}
