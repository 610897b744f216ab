//! The one writer of the log: takes everything that waits, writes it at once, syncs once, and tells
//! all who waited. Nobody waits for a timer: what comes while the disk is busy is the next batch.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use nix::errno::Errno;

use super::disk::DiskFile;
use super::frame::Place;
use super::log::{Options, Shared};
use super::segment::{self, SegmentId};
use super::shortage::{self, Shortage};
use super::tail::{Batch, Chunk};

/// How often the writer tries again when the disk lacks something.
const TRY_AGAIN: Duration = Duration::from_millis(200);

/// See the module's text.
pub(super) struct Writer {
    shared: Arc<Shared>,
    /// The segment that is written to; `None` until its first frame.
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
            seconds: roomcast_base::metrics::log_write_seconds(),
            bytes: roomcast_base::metrics::log_bytes_written(),
        }
    }

    /// Runs until the log is closed, or the disk fails.
    pub(super) fn run(mut self) {
        let mut marks_due = Instant::now();
        while let Some(batch) = self.shared.next_batch(&mut marks_due) {
            if self.step(batch).is_err() {
                return;
            }
        }
    }

    /// Writes one batch. After an error the log is closed: what was written cannot be trusted, and
    /// trying again would lie.
    pub(super) fn step(&mut self, batch: Batch) -> io::Result<()> {
        let began = Instant::now();
        let written = self.write(&batch.chunks);
        let mut told = batch.done;
        match &written {
            Ok(end) => {
                self.shared.synced(*end);
                if end.is_some() {
                    self.seconds.record(began.elapsed().as_secs_f64());
                }
            }
            Err(error) => told.extend(self.shared.failed(error).done),
        }
        for done in told {
            done(match &written {
                Ok(_) => Ok(()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            });
        }
        written.map(drop)
    }

    /// Writes and syncs; answers with the end of what was written.
    fn write(&mut self, chunks: &[Chunk]) -> io::Result<Option<Place>> {
        let mut end = None;
        for chunk in chunks {
            let file = self.patiently(|writer| writer.file(chunk))?;
            let offset = u64::from(chunk.place.offset);
            self.patiently(|_| file.write_at(offset, &chunk.pieces))?;
            let bytes: usize = chunk.pieces.iter().map(|piece| piece.len()).sum();
            self.bytes.increment(bytes as u64);
            let offset = chunk.place.offset + u32::try_from(bytes).unwrap_or(u32::MAX);
            let place = Place {
                offset,
                ..chunk.place
            };
            self.shared.written(place);
            end = Some(place);
            if chunk.seals {
                // The preallocated rest is given back.
                file.truncate(u64::from(offset))?;
                file.sync()?;
                self.current = None;
            }
        }
        if let Some((_, file)) = &self.current {
            file.sync()?;
        }
        Ok(end)
    }

    fn file(&mut self, chunk: &Chunk) -> io::Result<Arc<dyn DiskFile>> {
        let id = chunk.place.segment;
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
    /// A new segment, with as much room as there is for it.
    fn create(&self, id: SegmentId) -> io::Result<Arc<dyn DiskFile>> {
        let Options {
            segment_bytes,
            owner,
            ..
        } = self.shared.options;
        let mut full = io::Error::from(Errno::ENOSPC);
        for bytes in shortage::sizes(u64::from(segment_bytes)) {
            match segment::create(&*self.shared.disk, id, owner, bytes) {
                Err(error) if Shortage::of(&error) == Some(Shortage::Room) => full = error,
                created => return created,
            }
        }
        Err(full)
    }

    /// Does what may need room or an open file, and waits for them: nothing has been synced that
    /// could be lost, and the same bytes may be written to the same place again.
    fn patiently<T>(&mut self, mut work: impl FnMut(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let mut waits = false;
        loop {
            let error = match work(self) {
                Ok(done) => {
                    if waits {
                        tracing::info!("the log is written again");
                    }
                    return Ok(done);
                }
                Err(error) => error,
            };
            let Some(shortage) = Shortage::of(&error) else {
                return Err(error);
            };
            if self.shared.relieve(shortage) {
                continue;
            }
            if self.shared.gives_up.load(Ordering::Acquire) {
                return Err(error);
            }
            if !std::mem::replace(&mut waits, true) {
                tracing::error!(%error, "the log waits: nothing is written until this passes");
                self.shared.tail.lock().lacks = Some(shortage);
            }
            std::thread::sleep(TRY_AGAIN);
        }
    }
}
