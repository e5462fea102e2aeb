//! A bounded queue of log lines, written to standard error in order by a dedicated thread. When it is full, lines are dropped and counted.
//! A pipe that is not drained (a full node disk, a stalled container runtime) must not block requests or heartbeats.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel},
    },
    time::{Duration, Instant},
};

use tracing_subscriber::fmt::MakeWriter;

const MAX_LINES: usize = 8_192;
/// Maximum memory that a blocked reader can tie up.
const MAX_BYTES: usize = 4 << 20;
/// Minimum interval between reports of dropped lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between attempts to enqueue a flush while the queue is full.
const RETRY_DELAY: Duration = Duration::from_millis(5);

enum Message {
    Line(Vec<u8>),
    /// Signals the sender once all earlier lines are written.
    Flush(SyncSender<()>),
}

/// The sending side of the queue. Clones share one writer thread.
#[derive(Clone)]
pub(super) struct LogQueue {
    sender: SyncSender<Message>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    lost: AtomicU64,
    queued_bytes: AtomicUsize,
}

impl LogQueue {
    /// Starts the thread that writes to `output`; it exits when all clones are dropped. It calls `report_lost` with the number of lines
    /// dropped since the previous call.
    pub(super) fn start(output: impl Write + Send + 'static, report_lost: fn(u64)) -> io::Result<LogQueue> {
        let (sender, messages) = sync_channel(MAX_LINES);
        let counts = Arc::new(Counts::default());
        let writer = Writer {
            messages,
            counts: Arc::clone(&counts),
            output,
            report_lost,
            reported: 0,
            reported_at: Instant::now(),
        };
        std::thread::Builder::new()
            .name("log-lines".to_owned())
            .spawn(move || writer.run())?;
        Ok(LogQueue { sender, counts })
    }

    pub(super) fn lost(&self) -> u64 {
        self.counts.lost.load(Ordering::Relaxed)
    }

    fn push(&self, line: &[u8]) {
        let counts = &self.counts;
        let queued = counts.queued_bytes.fetch_add(line.len(), Ordering::Relaxed);
        let sent = queued + line.len() <= MAX_BYTES && self.sender.try_send(Message::Line(line.to_vec())).is_ok();
        if !sent {
            counts.queued_bytes.fetch_sub(line.len(), Ordering::Relaxed);
            counts.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits up to `timeout` for the queued lines to be written, and returns whether they were.
    pub(super) fn flush(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        let (done, written) = sync_channel(1);
        let mut message = Message::Flush(done);
        loop {
            match self.sender.try_send(message) {
                Ok(()) => break,
                Err(TrySendError::Full(unsent)) if Instant::now() < deadline => {
                    message = unsent;
                    std::thread::sleep(RETRY_DELAY);
                }
                Err(_) => return false,
            }
        }
        written.recv_timeout(deadline.saturating_duration_since(Instant::now())).is_ok()
    }
}

/// The formatter writes each line with one call.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = &'a LogQueue;

    fn make_writer(&'a self) -> &'a LogQueue {
        self
    }
}

struct Writer<O> {
    messages: Receiver<Message>,
    counts: Arc<Counts>,
    output: O,
    report_lost: fn(u64),
    reported: u64,
    reported_at: Instant,
}

impl<O: Write> Writer<O> {
    fn run(mut self) {
        loop {
            match self.messages.recv_timeout(REPORT_INTERVAL) {
                Ok(Message::Line(line)) => {
                    // If standard error is closed, there is nowhere to report the error.
                    let _ = self.output.write_all(&line);
                    self.counts.queued_bytes.fetch_sub(line.len(), Ordering::Relaxed);
                }
                Ok(Message::Flush(done)) => {
                    // As for a write, there is nowhere to report the error.
                    let _ = self.output.flush();
                    // The caller may have timed out.
                    let _ = done.try_send(());
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let lost = self.counts.lost.load(Ordering::Relaxed);
            if lost != self.reported && self.reported_at.elapsed() >= REPORT_INTERVAL {
                (self.report_lost)(lost - self.reported);
                self.reported = lost;
                self.reported_at = Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use super::*;

    /// A fake standard error that blocks until `drain` is signaled.
    struct Pipe {
        drain: Receiver<()>,
        drained: bool,
        read: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if !self.drained {
                let _ = self.drain.recv();
                self.drained = true;
            }
            self.read.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn pipe() -> (LogQueue, mpsc::Sender<()>, Arc<Mutex<Vec<u8>>>) {
        let (unblock, drain) = mpsc::channel();
        let read = Arc::new(Mutex::new(Vec::new()));
        let output = Pipe {
            drain,
            drained: false,
            read: Arc::clone(&read),
        };
        (LogQueue::start(output, |_| ()).unwrap(), unblock, read)
    }

    #[test]
    fn blocked_reader_drops_lines_without_blocking_writers() {
        let (queue, unblock, read) = pipe();
        let started = Instant::now();
        for number in 0..MAX_LINES + 100 {
            (&queue).write_all(format!("{number}\n").as_bytes()).unwrap();
        }
        crate::time_limit::check("logging to a blocked pipe", started.elapsed(), Duration::from_secs(5));
        let lost = queue.lost();
        // The writer thread may hold one line.
        assert!((99..=100).contains(&lost), "{lost}");
        assert!(!queue.flush(Duration::from_millis(20)), "the reader is still blocked");
        unblock.send(()).unwrap();
        assert!(queue.flush(Duration::from_secs(30)));
        let read = String::from_utf8(read.lock().unwrap().clone()).unwrap();
        let expected: String = (0..MAX_LINES).map(|number| format!("{number}\n")).collect();
        assert!(read.starts_with(&expected), "accepted lines are written complete and in order");
        // Which later line was accepted depends on when the writer thread took the first one.
        assert_eq!(read.matches('\n').count(), MAX_LINES + 100 - usize::try_from(lost).unwrap());
    }

    #[test]
    fn queue_is_bounded_in_bytes() {
        let (queue, _unblock, _) = pipe();
        let long = vec![b'x'; MAX_BYTES / 4];
        for _ in 0..6 {
            (&queue).write_all(&long).unwrap();
        }
        assert_eq!(queue.lost(), 2);
    }
}
