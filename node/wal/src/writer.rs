//! The log's single writer, which performs group commit.
//!
//! The writer takes all queued frames, writes them, syncs once and runs their callbacks. There is
//! no batching delay: frames that arrive during a write form the next batch.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use roomcast_platform::edge;

use super::commit_mark::COMMIT_MARK_DELAY;
use super::disk::DiskFile;
use super::frame::Position;
use super::log::Shared;
use super::options::Options;
use super::segment;
use super::segment_id::SegmentId;
use super::shortage::{self, Shortage};
use super::tail::{Batch, Chunk};

/// The retry interval during a shortage.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Writes batches to the active segment.
pub(super) struct Writer {
    shared: Arc<Shared>,
    /// The active segment, or `None` until its first frame is written.
    current: Option<(SegmentId, Arc<dyn DiskFile>)>,
    /// Time per batch.
    seconds: metrics::Histogram,
    bytes: metrics::Counter,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            current: None,
            seconds: roomcast_platform::metrics::log_write_seconds(),
            bytes: roomcast_platform::metrics::log_bytes_written(),
        }
    }

    /// Runs until the log is closed, or the disk fails.
    pub(super) fn run(mut self) {
        let mut marks_due = Instant::now() + COMMIT_MARK_DELAY;
        while let Some(batch) = self.shared.next_batch(&mut marks_due) {
            if self.step(batch).is_err() {
                return;
            }
        }
    }

    /// Writes one batch. An error closes the log, because the state of the written data is unknown
    /// and a repeated sync could falsely report success.
    pub(super) fn step(&mut self, batch: Batch) -> io::Result<()> {
        let began = Instant::now();
        let written = self.write(&batch.chunks);
        let mut callbacks = batch.done;
        match &written {
            Ok(end) => {
                self.shared.synced(*end);
                if end.is_some() {
                    self.seconds.record(began.elapsed().as_secs_f64());
                }
            }
            Err(error) => callbacks.extend(self.shared.failed(error).done),
        }
        for done in callbacks {
            done(match &written {
                Ok(_) => Ok(()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            });
        }
        written.map(drop)
    }

    /// Writes and syncs the chunks, and returns the position after the last one.
    fn write(&mut self, chunks: &[Chunk]) -> io::Result<Option<Position>> {
        let mut end = None;
        for chunk in chunks {
            let file = self.retry_on_shortage(|writer| writer.file(chunk))?;
            let offset = u64::from(chunk.position.offset);
            self.retry_on_shortage(|_| file.write_at(offset, &chunk.pieces))?;
            let bytes: usize = chunk.pieces.iter().map(|piece| piece.len()).sum();
            self.bytes.increment(bytes as u64);
            let offset = chunk.position.offset + u32::try_from(bytes).unwrap_or(u32::MAX);
            let position = Position {
                offset,
                ..chunk.position
            };
            self.shared.written(position);
            end = Some(position);
            if chunk.seals {
                // Release the unused preallocated space.
                file.truncate(u64::from(offset))?;
                file.sync()?;
                self.current = None;
            }
        }
        if let Some((_, file)) = &self.current
            && !edge::is_planted("log-without-fsync")
        {
            file.sync()?;
        }
        Ok(end)
    }

    fn file(&mut self, chunk: &Chunk) -> io::Result<Arc<dyn DiskFile>> {
        let id = chunk.position.segment;
        match &self.current {
            Some((current, file)) if *current == id => Ok(Arc::clone(file)),
            _ => {
                let shared = &self.shared;
                let file = self.create(id)?;
                shared.files.put(id, Arc::clone(&file));
                self.current = Some((id, Arc::clone(&file)));
                Ok(file)
            }
        }
    }
    /// Creates a segment, preallocating as much of it as fits on the disk.
    fn create(&self, id: SegmentId) -> io::Result<Arc<dyn DiskFile>> {
        let Options {
            segment_bytes,
            owner,
            ..
        } = self.shared.options;
        let mut full = io::Error::from(Errno::ENOSPC);
        for bytes in shortage::sizes(u64::from(segment_bytes)) {
            match segment::create(&*self.shared.disk, id, owner, bytes) {
                Err(error) if Shortage::of(&error) == Some(Shortage::DiskSpace) => full = error,
                created => return created,
            }
        }
        Err(full)
    }

    /// Runs `work`, and retries while disk space or file descriptors are exhausted. Retrying is
    /// safe: no sync has failed, and the same bytes can be written to the same position again.
    fn retry_on_shortage<T>(
        &mut self,
        mut work: impl FnMut(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut waits = false;
        loop {
            let error = match work(self) {
                Ok(done) => {
                    if waits {
                        tracing::info!("log writes have resumed");
                    }
                    return Ok(done);
                }
                Err(error) => error,
            };
            let Some(shortage) = Shortage::of(&error) else {
                return Err(error);
            };
            if self.shared.release_reserve(shortage) {
                continue;
            }
            if self.shared.fails_on_shortage.load(Ordering::Acquire) {
                return Err(error);
            }
            if !std::mem::replace(&mut waits, true) {
                tracing::error!(%error,
                    "log writes are paused until disk space or file descriptors are available");
                self.shared.tail.lock().shortage = Some(shortage);
            }
            edge::sleep(RETRY_INTERVAL);
        }
    }
}
