//! Encodes producers. The writer destructures them, so that a new field cannot be forgotten.

use std::sync::Arc;

use super::ProducerTable;
use super::producer::{AppliedBatch, BatchProgress, Producer};
use crate::effects::OpResult;
use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire};

/// The most operations of a batch: an entry has at most 8 MiB, and an operation at least 4 bytes.
/// A repeated batch produces one effect per operation.
const BATCH_OPS_MAX: u32 = 1 << 21;

/// Writes a producer.
fn write_producer(out: &mut ValueWriter, producer: &Producer) {
    // `sessions` and `held` are rebuilt from the sessions.
    let Producer {
        node,
        incarnation,
        gateway,
        sequence,
        suspended,
        recent,
        sessions: _,
        cursor,
        held: _,
    } = producer;
    out.int(*node);
    out.int(*incarnation);
    out.int(*sequence);
    out.position(*cursor);
    out.option(gateway.as_deref(), ValueWriter::text);
    out.option(*suspended, |out, progress| {
        out.int(u64::from(progress.op));
        out.flag(progress.is_closing);
    });
    out.count(recent.len());
    for batch in recent {
        let AppliedBatch {
            sequence,
            index,
            op_count,
            notable,
        } = &**batch;
        out.int(*sequence);
        out.int(*index);
        out.int(u64::from(*op_count));
        out.count(notable.len());
        for (op, result) in notable {
            out.int(u64::from(*op));
            result.put(out);
        }
    }
}

/// Reads a producer.
fn read_producer(from: &mut ValueReader<'_>) -> Result<Producer, SnapshotError> {
    let mut producer = Producer::new(from.int()?, from.int()?);
    producer.sequence = from.counter()?;
    producer.cursor = from.position()?;
    if from.format.has_level(3) {
        producer.gateway = from.option(ValueReader::text)?;
    }
    if from.format.has_level(9) {
        producer.suspended = from.option(|from| {
            let (op, is_closing) = (from.int32()?, from.flag()?);
            Ok(BatchProgress { op, is_closing })
        })?;
    }
    let recent = from.list(|from| {
        Ok(Arc::new(AppliedBatch {
            sequence: from.int()?,
            index: from.int()?,
            op_count: from.int32()?,
            notable: from.list(|from| Ok((from.int32()?, OpResult::get(from)?)))?,
        }))
    })?;
    if recent.iter().any(|batch| batch.op_count > BATCH_OPS_MAX) {
        return Err(SnapshotError::Invalid("operation count"));
    }
    producer.recent = recent.into_iter().collect();
    Ok(producer)
}

/// The parts of a snapshot.
impl ProducerTable {
    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.count(self.registered.len());
        self.iter()
            .for_each(|producer| write_producer(out, producer));
        out.count(self.retired.len());
        self.retired
            .iter()
            .for_each(|incarnation| out.int(*incarnation));
    }

    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        let producers = from.list(read_producer)?.into_iter();
        self.registered
            .extend(producers.map(|producer| (producer.incarnation, producer)));
        self.gateway_count = self.count_gateways();
        self.retired.extend(from.list(ValueReader::int)?);
        Ok(())
    }

    pub(crate) fn write_backlog(&self, out: &mut ValueWriter) {
        out.count(self.detached.len());
        for (position, producer) in self.detached.values() {
            out.position(*position);
            write_producer(out, producer);
        }
        out.int(u64::from(self.sweep_sessions_max));
        out.count(self.releases.len());
        self.releases
            .iter()
            .for_each(|incarnation| out.int(*incarnation));
    }

    pub(crate) fn read_backlog(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.detached.extend(from.list(|from| {
            let (position, producer) = (from.position()?, read_producer(from)?);
            Ok((producer.incarnation, (position, producer)))
        })?);
        self.sweep_sessions_max = from.int32()?;
        self.releases.extend(from.list(ValueReader::int)?);
        Ok(())
    }
}
