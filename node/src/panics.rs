//! Panic handling. A panic on any thread aborts the process, because a partly failed member is worse than a restarted one.
//!
//! The one exception is a library that panics while opening corrupt files. Every restart would fail in the same way and the member would
//! never be replaced, so a callback first records the damage for the next start. If panics unwind (they do not in release builds) and the
//! library does not panic again during cleanup, the current start continues.

use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind},
};

use kvfleet_node_core::logging;

type Callback = Box<dyn FnOnce(&str)>;

thread_local! {
    /// Whether this thread's panics are caught, and the callback for the first one.
    static CATCHING: RefCell<(bool, Option<Callback>)> = const { RefCell::new((false, None)) };
}

/// Installs the panic hook. Call it once, before any thread is spawned.
pub fn install() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let (is_caught, on_panic) = CATCHING.with_borrow_mut(|state| (state.0, state.1.take()));
        if is_caught {
            let reason = reason(panic);
            tracing::warn!(reason, "a library panicked while opening a file");
            if let Some(on_panic) = on_panic {
                on_panic(&reason);
            }
            // If panics do not unwind, the process aborts when the hook returns.
            logging::flush();
            return;
        }
        // Printing can block on standard error, and a member that panicked must exit regardless.
        let _ = std::thread::Builder::new().name("abort".to_owned()).spawn(|| {
            std::thread::sleep(2 * logging::FLUSH_TIMEOUT);
            std::process::abort()
        });
        logging::flush();
        default_hook(panic);
        std::process::abort();
    }));
}

fn reason(panic: &PanicHookInfo<'_>) -> String {
    let payload = panic.payload_as_str().unwrap_or("no panic message");
    panic
        .location()
        .map_or_else(|| payload.to_owned(), |location| format!("{payload} ({location})"))
}

/// Runs `work` and turns a panic into an error, after passing the reason to `on_panic`. Everything that `work` owned is lost.
pub(crate) fn catch_panic<T>(on_panic: impl FnOnce(&str) + 'static, work: impl FnOnce() -> T) -> Result<T, String> {
    CATCHING.set((true, Some(Box::new(on_panic))));
    let outcome = catch_unwind(AssertUnwindSafe(work));
    CATCHING.set((false, None));
    outcome.map_err(|payload| {
        let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
        text.or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "no panic message".to_owned())
    })
}
