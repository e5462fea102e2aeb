//! `top`: the load of members and the cost of tenants, once, as a stream, or live on a terminal.

mod fit;
mod frame;
mod layout;

use std::{
    io::{self, IsTerminal, Read},
    time::Duration,
};

pub(super) use self::frame::{TenantLoad, join};
use self::{
    fit::FittedPage,
    frame::{Frame, Frames},
};
use super::{
    page::{Tone, age},
    target::TargetOptions,
};
use crate::{
    context::Context,
    error::{Error, ErrorKind, Result},
    flags::duration_between,
    interrupt,
    output::Output,
};

const ENTER_ALTERNATE_SCREEN: &[u8] = b"\x1b[?1049h";
const LEAVE_ALTERNATE_SCREEN: &[u8] = b"\x1b[?1049l";

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetOptions,
    /// Print one sample and exit. The default with -o json, or without a terminal
    #[arg(long)]
    once: bool,
    /// Print one sample after another until interrupted
    #[arg(short, long, conflicts_with = "once")]
    watch: bool,
    /// The time between scrapes, over which rates are averaged
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration_between("200ms", "1h"))]
    interval: Duration,
}

pub async fn run(args: &Args, context: &Context) -> Result<()> {
    let output = context.output;
    let mut frames = Frames::new(args.target.find(context).await?, args.interval);
    let first = frames.next().await?;
    let is_live = output.is_terminal() && !terminal::is_dumb() && !output.is_json();
    if !args.watch && (args.once || !is_live) {
        return print_once(&frames.next().await?, output);
    }
    let interrupted = interrupt::listen()?;
    let endless = async {
        if args.watch {
            stream(&mut frames, output).await
        } else {
            draw_live(&mut frames, first, output).await
        }
    };
    tokio::select! {
        // The keyboard is set up before the first frame is drawn.
        biased;
        () = interrupted => Ok(()),
        () = quit_key(), if is_live => Ok(()),
        result = Box::pin(endless) => result,
    }
}

fn print_once(frame: &Frame, output: Output) -> Result<()> {
    if output.is_json() {
        output.json(frame)?
    } else {
        layout::page(frame, FittedPage::new(output)).print(output)?
    }
    if frame.members.iter().all(|member| member.error.is_some()) {
        Err(Error::unavailable("no member responded; see `kubectl kv status`"))
    } else if !frame.complete {
        Err(Error::partial("the load of some members is missing; see `kubectl kv status`"))
    } else {
        Ok(())
    }
}

async fn stream(frames: &mut Frames<'_>, output: Output) -> Result<()> {
    loop {
        match frames.next().await {
            Ok(frame) if output.is_json() => output.json_line(&frame)?,
            Ok(frame) => layout::page(&frame, FittedPage::new(output))
                .print(output)
                .and_then(|()| output.text(""))?,
            Err(error) if error.kind == ErrorKind::Unavailable => output.note(format_args!("warning: no sample: {error}")),
            Err(error) => return Err(error),
        }
    }
}

/// Restores the terminal's previous content when it is dropped.
struct AlternateScreen(Output);

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        // It fails only if the terminal has gone.
        let _ = self.0.raw(LEAVE_ALTERNATE_SCREEN);
    }
}

async fn draw_live(frames: &mut Frames<'_>, mut frame: Frame, output: Output) -> Result<()> {
    output.raw(ENTER_ALTERNATE_SCREEN)?;
    let _screen = AlternateScreen(output);
    let mut failure: Option<Error> = None;
    loop {
        let mut banner = FittedPage::new(output);
        banner.line(Tone::Plain, "Press q to quit.");
        if let Some(error) = failure.take() {
            banner.line(Tone::Bad, format_args!("This sample is {} old: {error}", age(frame.time)));
        }
        layout::page(&frame, banner).draw(output)?;
        match frames.next().await {
            Ok(next) => frame = next,
            Err(error) => failure = Some(error),
        }
    }
}

/// Completes when the user types `q`, and never without a terminal. Dropping the future restores the terminal's mode.
async fn quit_key() {
    if io::stdin().is_terminal() {
        #[cfg(unix)]
        let Some(_mode) = unix::SingleKeys::enable() else {
            return std::future::pending().await;
        };
        let read = || {
            io::stdin()
                .lock()
                .bytes()
                .map_while(io::Result::ok)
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
            let original = tcgetattr(stdin()).ok()?;
            if tcgetpgrp(stdin()) != Ok(getpgrp()) {
                return None;
            }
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
