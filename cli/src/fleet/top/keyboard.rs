//! Waits for the key `q`.

use std::io::{self, IsTerminal, Read};

/// Completes when the user types `q`, and never without a terminal. Dropping the future restores the terminal's mode.
pub async fn quit() {
    if io::stdin().is_terminal() {
        #[cfg(unix)]
        let Some(_mode) = unix::SingleKeys::enable() else {
            return std::future::pending().await;
        };
        let read = || {
            io::stdin()
                .lock()
                .bytes()
                .map_while(Result::ok)
                .any(|key| matches!(key, b'q' | b'Q'))
        };
        if tokio::task::spawn_blocking(read).await.unwrap_or(false) {
            return;
        }
    }
    std::future::pending().await
}

#[cfg(unix)]
mod unix {
    use std::io::stdin;

    use nix::{
        sys::termios::{LocalFlags, SetArg, SpecialCharacterIndices, Termios, tcgetattr, tcsetattr},
        unistd::{getpgrp, tcgetpgrp},
    };

    /// Turns off line buffering and echo while it exists. Ctrl-C still sends its signal.
    pub struct SingleKeys(Termios);

    impl SingleKeys {
        /// Returns `None` in a background job, which the terminal would stop.
        pub fn enable() -> Option<Self> {
            let original = tcgetattr(stdin()).ok().filter(|_| tcgetpgrp(stdin()) == Ok(getpgrp()))?;
            let mut mode = original.clone();
            mode.local_flags.remove(LocalFlags::ICANON | LocalFlags::ECHO);
            *mode.control_chars.get_mut(SpecialCharacterIndices::VMIN as usize)? = 1;
            tcsetattr(stdin(), SetArg::TCSANOW, &mode).ok()?;
            Some(SingleKeys(original))
        }
    }

    impl Drop for SingleKeys {
        fn drop(&mut self) {
            // It fails only if the terminal has gone.
            let _ = tcsetattr(stdin(), SetArg::TCSANOW, &self.0);
        }
    }
}
