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
    patience: watch::Sender<Option<Duration>>,
}

impl Signals {
    /// Catches the signals from here on. Until a member's life begins, they end the process at once.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn catch() -> std::io::Result<Signals> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (mut terminate, mut interrupt) = {
            let _entered = runtime.enter();
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
        };
        let (sender, count) = watch::channel(0);
        let (patience, allowed) = watch::channel(Some(Duration::ZERO));
        let listen = async move {
            loop {
                let kind = tokio::select! {
                    _ = terminate.recv() => SignalKind::terminate(),
                    _ = interrupt.recv() => SignalKind::interrupt(),
                };
                sender.send_modify(|count| *count += 1);
                let Some(patience) = *allowed.borrow() else { continue };
                tokio::time::sleep(patience).await;
                if allowed.borrow().is_some() {
                    // The code that shells give a process which this signal has killed.
                    std::process::exit(128 + kind.as_raw_value());
                }
            }
        };
        let thread = std::thread::Builder::new().name("signals".to_owned());
        thread.spawn(move || runtime.block_on(listen))?;
        Ok(Signals { count, patience })
    }

    /// From now on the process has so long after a signal to end by itself; with none, as long as it needs.
    pub(super) fn allow(&self, patience: Option<Duration>) {
        self.patience.send_replace(patience);
    }

    /// Resolves when the process has been asked to end.
    pub async fn end(&self) {
        self.at_least(1).await;
    }

    /// Resolves when it has been asked a second time: the caller does not want to wait.
    pub async fn hurry(&self) {
        self.at_least(2).await;
    }

    async fn at_least(&self, wanted: u32) {
        let mut count = self.count.clone();
        if count.wait_for(|count| *count >= wanted).await.is_err() {
            // The catching thread lives as long as the process.
            std::future::pending::<()>().await;
        }
    }
}
