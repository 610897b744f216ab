//! Writes the server log to standard error, and never waits for its reader.
//!
//! A line is written at once if the pipe, socket or terminal has space. No line is then lost if the
//! process is killed. Otherwise the line is queued for a thread that waits for the reader. If the
//! queue is full, the line is dropped and counted. A regular file always reports space.

use std::collections::VecDeque;
use std::io::{self, Stderr, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::{Condvar, Mutex};

use crate::metrics;

/// The lines that may wait for the reader: about 5,000, or hours of the default log level.
const QUEUE_BYTES_MAX: usize = 1024 * 1024;
/// What a pipe that reports space accepts without blocking.
const WRITE_BYTES_MAX: usize = nix::libc::PIPE_BUF;
/// How long an exit waits for queued lines.
const FLUSH_DEADLINE: Duration = Duration::from_secs(1);

static STDERR: LazyLock<Arc<Output<Stderr>>> = LazyLock::new(|| Output::new(io::stderr()));

/// Gives the reader of the server log a moment to take the queued lines. Call it before an exit.
pub fn flush_log() {
    STDERR.flush(FLUSH_DEADLINE);
}

/// The subscriber's writer. Each write is one whole line.
pub(super) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Output<F> {
    file: F,
    backlog: Mutex<Backlog>,
    /// Notified when the thread has ended.
    drained: Condvar,
}

#[derive(Default)]
struct Backlog {
    bytes: VecDeque<u8>,
    /// Whether a thread is writing `bytes`. No other thread writes meanwhile.
    has_thread: bool,
    /// The dropped lines that the log has not reported yet.
    dropped: u64,
}

impl<F: AsFd + Send + Sync + 'static> Output<F> {
    fn new(file: F) -> Arc<Self> {
        Arc::new(Self {
            file,
            backlog: Mutex::default(),
            drained: Condvar::new(),
        })
    }

    fn push(self: &Arc<Self>, mut line: &[u8]) {
        let backlog = &mut *self.backlog.lock();
        if backlog.bytes.is_empty() && !backlog.has_thread {
            line = write_within(PollTimeout::ZERO, self.file.as_fd(), line);
            if line.is_empty() {
                return;
            }
        }
        // After a drop, the queue first empties, so that the report is at the place of the gap.
        let is_full = !backlog.bytes.is_empty()
            && (backlog.dropped > 0 || backlog.bytes.len() + line.len() > QUEUE_BYTES_MAX);
        if is_full {
            backlog.dropped += 1;
            metrics::log_lines_dropped().increment(1);
        } else {
            backlog.bytes.extend(line);
        }
        if !backlog.has_thread {
            let (output, thread) = (Arc::clone(self), std::thread::Builder::new());
            let spawned = thread
                .name("server-log".into())
                .spawn(move || output.drain());
            // After a failure, the next line tries again.
            backlog.has_thread = spawned.is_ok();
        }
    }

    fn drain(&self) {
        while let Some(chunk) = self.next_chunk() {
            write_within(PollTimeout::NONE, self.file.as_fd(), &chunk);
        }
    }

    /// Returns the next bytes to write, or records that the thread ends.
    fn next_chunk(&self) -> Option<Vec<u8>> {
        let backlog = &mut *self.backlog.lock();
        if backlog.bytes.is_empty() {
            *backlog = Backlog::default();
            self.drained.notify_all();
            return None;
        }
        // Other processes may write to the same pipe, so a chunk ends with a line if it can.
        let mut fitting = backlog
            .bytes
            .range(..backlog.bytes.len().min(WRITE_BYTES_MAX));
        let length = fitting.len();
        let length = fitting
            .rposition(|byte| *byte == b'\n')
            .map_or(length, |end| end + 1);
        let chunk = backlog.bytes.drain(..length).collect();
        if backlog.bytes.is_empty() && backlog.dropped > 0 {
            let dropped = std::mem::take(&mut backlog.dropped);
            let report = format!(
                "roomcast: dropped {dropped} log lines, because their reader was too slow\n"
            );
            backlog.bytes.extend(report.as_bytes());
        }
        Some(chunk)
    }

    fn flush(&self, deadline: Duration) {
        let is_busy = |backlog: &mut Backlog| backlog.has_thread;
        self.drained
            .wait_while_for(&mut self.backlog.lock(), is_busy, deadline);
    }
}

/// Writes until the file has had no space for `timeout`, and returns the rest. Bytes that cannot be
/// written, for example to a full disk or a closed pipe, are discarded.
fn write_within<'a>(timeout: PollTimeout, file: BorrowedFd<'_>, mut bytes: &'a [u8]) -> &'a [u8] {
    while !bytes.is_empty() {
        match poll(&mut [PollFd::new(file, PollFlags::POLLOUT)], timeout) {
            Ok(0) => break,
            Err(Errno::EINTR) => continue,
            _ => {}
        }
        match nix::unistd::write(file, &bytes[..bytes.len().min(WRITE_BYTES_MAX)]) {
            Ok(written @ 1..) => bytes = &bytes[written..],
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            Ok(0) | Err(_) => return &[],
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    fn line(number: usize, bytes: usize) -> String {
        format!("{number:0bytes$}")
    }

    #[test]
    fn a_line_is_written_before_the_call_returns_if_the_reader_keeps_up() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let output = Output::new(file.reopen().unwrap());
        let long = line(1, 3 * WRITE_BYTES_MAX);
        output.push(long.as_bytes());
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), long);
    }

    #[test]
    fn a_blocked_reader_blocks_no_caller_and_learns_how_many_lines_it_missed() {
        for bytes in [100, 3 * WRITE_BYTES_MAX] {
            let (reader, writer) = io::pipe().unwrap();
            let (output, count) = (Output::new(writer), 3 * QUEUE_BYTES_MAX / bytes);
            for number in 0..count {
                output.push(format!("{}\n", line(number, bytes)).as_bytes());
            }
            assert!(output.backlog.lock().bytes.len() <= QUEUE_BYTES_MAX);
            output.flush(Duration::from_millis(1));

            let mut lines = BufReader::new(reader)
                .lines()
                .map(Result::unwrap)
                .enumerate();
            let is_gap = |(number, text): &(usize, String)| *text != line(*number, bytes);
            let (written, report) = lines.find(is_gap).unwrap();
            assert!(written >= QUEUE_BYTES_MAX / bytes * 9 / 10);
            assert!(report.contains(&format!("dropped {} log lines", count - written)));
            output.push(b"later\n");
            assert_eq!(lines.next().unwrap().1, "later");
        }
    }
}
