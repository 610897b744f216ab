//! Encodes and decodes the parts of a backup file. `proto/proto/backup.proto` defines the format.
//!
//! Each part's checksum covers all preceding bytes, which detects missing, duplicated and reordered
//! parts.

use std::io::{self, ErrorKind, Read};

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use roomcast_platform::clock::unix_time;
use roomcast_proto::backup as pb;
use roomcast_types::ids::{Entropy, NodeId};
use roomcast_types::limits;
use xxhash_rust::xxh3::Xxh3;

const MAGIC: &[u8; 8] = b"RCBACKUP";
/// The format version that this build writes, and the newest that it reads.
const VERSION: u32 = 1;
/// Size of a part's kind and length fields.
const HEAD_BYTES: usize = 5;

/// Creates the header of a backup that this node takes now. The caller fills in `groups`.
pub(super) fn new_header(entropy: &Entropy, cluster_id: &str, node_id: NodeId) -> pb::Header {
    let taken_ms = unix_time().as_millis();
    pb::Header {
        version: VERSION,
        id: Bytes::copy_from_slice(&entropy.bits128()),
        cluster_id: cluster_id.to_owned(),
        node_id,
        program: env!("CARGO_PKG_VERSION").to_owned(),
        taken_ms: u64::try_from(taken_ms).unwrap_or(u64::MAX),
        of_a_disk: false,
        groups: Vec::new(),
    }
}

/// A part of the file.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Part {
    Header(pb::Header),
    /// A chunk of a group's encoded state.
    State(Bytes),
    Entries(pb::Entries),
    GroupEnd(pb::GroupEnd),
    /// Marks the backup as complete.
    End,
    /// The writer failed, for the given reason.
    Failed(String),
}

/// An error from reading a backup file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    /// The file is not a backup.
    #[error("the file is not a Roomcast backup")]
    NotABackup,
    /// The file was written by a newer version.
    #[error("the backup has format {0}, but this version reads format {VERSION}")]
    UnknownVersion(u32),
    /// The file is truncated.
    #[error("the backup is truncated: no complete data after byte {0}")]
    Cut(u64),
    /// The file is corrupt.
    #[error("the backup is damaged after byte {0}")]
    Damaged(u64),
    /// The node failed while writing the backup.
    #[error("the node could not finish the backup: {0}")]
    Failed(String),
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Encodes parts in file order, and maintains the running checksum.
#[derive(Default)]
pub(super) struct Encoder {
    all: Xxh3,
    has_magic: bool,
}

impl Encoder {
    pub(super) fn encode(&mut self, part: &Part) -> Bytes {
        let (kind, payload) = match part {
            Part::Header(header) => (1, header.encode_to_vec().into()),
            Part::State(piece) => (2, piece.clone()),
            Part::Entries(entries) => (3, entries.encode_to_vec().into()),
            Part::GroupEnd(end) => (4, end.encode_to_vec().into()),
            Part::End => (5, Bytes::new()),
            Part::Failed(reason) => (6, Bytes::copy_from_slice(reason.as_bytes())),
        };
        let mut out = BytesMut::with_capacity(MAGIC.len() + HEAD_BYTES + payload.len() + 8);
        if !std::mem::replace(&mut self.has_magic, true) {
            out.put_slice(MAGIC);
        }
        out.put_u8(kind);
        out.put_u32(u32::try_from(payload.len()).expect("a backup part is smaller than 4 GiB"));
        out.put_slice(&payload);
        self.all.update(&out);
        let checksum = self.all.digest().to_be_bytes();
        self.all.update(&checksum);
        out.put_slice(&checksum);
        out.freeze()
    }
}

/// Reads and verifies parts. All calls block.
pub(super) struct Reader<R> {
    from: R,
    all: Xxh3,
    /// The number of bytes verified so far.
    at: u64,
}

impl<R: Read> Reader<R> {
    /// Reads the start of a file, and returns the reader and the header.
    pub(super) fn open(from: R) -> Result<(Self, pb::Header), FileError> {
        let all = Xxh3::new();
        let mut reader = Self { from, all, at: 0 };
        let mut magic = [0; MAGIC.len()];
        match reader.fill(&mut magic) {
            Ok(()) if &magic == MAGIC => {}
            Ok(()) | Err(FileError::Cut(_)) => return Err(FileError::NotABackup),
            Err(error) => return Err(error),
        }
        reader.at = magic.len() as u64;
        match reader.next()? {
            Part::Header(header) if header.version > VERSION => {
                Err(FileError::UnknownVersion(header.version))
            }
            // A restore allocates memory per group.
            Part::Header(header) if header.groups.len() > limits::GROUPS_MAX as usize => {
                Err(FileError::Damaged(MAGIC.len() as u64))
            }
            Part::Header(header) => Ok((reader, header)),
            _ => Err(reader.misplaced()),
        }
    }

    /// Reads the next part. Any data after [`Part::End`] is an error.
    pub(super) fn next(&mut self) -> Result<Part, FileError> {
        let mut head = [0; HEAD_BYTES];
        self.fill(&mut head)?;
        let len = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if len > limits::BACKUP_PART_BYTES_MAX {
            return Err(FileError::Damaged(self.at));
        }
        let mut payload = vec![0; len];
        self.fill(&mut payload)?;
        let expected = self.all.digest();
        let mut checksum = [0; 8];
        self.fill(&mut checksum)?;
        if u64::from_be_bytes(checksum) != expected {
            return Err(FileError::Damaged(self.at));
        }
        let part = self.part(head[0], payload.into())?;
        self.at += (HEAD_BYTES + len + checksum.len()) as u64;
        if part == Part::End && self.from.read(&mut [0])? > 0 {
            return Err(FileError::Damaged(self.at));
        }
        Ok(part)
    }

    /// Reads the part that ends the file.
    pub(super) fn end(&mut self) -> Result<(), FileError> {
        match self.next()? {
            Part::End => Ok(()),
            _ => Err(self.misplaced()),
        }
    }

    /// Returns the error for a valid part that appears in the wrong position.
    pub(super) fn misplaced(&self) -> FileError {
        FileError::Damaged(self.at)
    }

    fn part(&self, kind: u8, payload: Bytes) -> Result<Part, FileError> {
        let damaged = |_| FileError::Damaged(self.at);
        Ok(match kind {
            1 => Part::Header(pb::Header::decode(payload).map_err(damaged)?),
            2 => Part::State(payload),
            3 => Part::Entries(pb::Entries::decode(payload).map_err(damaged)?),
            4 => Part::GroupEnd(pb::GroupEnd::decode(payload).map_err(damaged)?),
            5 => Part::End,
            6 => {
                let reason = String::from_utf8_lossy(&payload).into_owned();
                return Err(FileError::Failed(reason));
            }
            _ => return Err(FileError::Damaged(self.at)),
        })
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), FileError> {
        match self.from.read_exact(buffer) {
            Ok(()) => {
                self.all.update(buffer);
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(FileError::Cut(self.at)),
            Err(error) => Err(error.into()),
        }
    }

    /// Verifies the rest of the file and discards its contents.
    pub(super) fn check(mut self) -> Result<(), FileError> {
        while self.next()? != Part::End {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stored file of format 1: one group, with an empty state and one entry.
    const STORED: &[u8] = include_bytes!("../../testdata/backup/format-1");

    fn parts() -> Vec<Part> {
        let header = pb::Header {
            version: 1,
            id: Bytes::from_static(&[7; 16]),
            cluster_id: "c1".to_owned(),
            node_id: 2,
            program: "0.1.0".to_owned(),
            taken_ms: 1_700_000_000_000,
            of_a_disk: false,
            groups: vec![pb::Group {
                unconfirmed: 0,
                index: 9,
                sessions: 0,
                events: 1,
            }],
        };
        let entry = pb::Entry {
            index: 5,
            command: Bytes::from_static(b"command"),
        };
        vec![
            Part::Header(header),
            Part::State(Bytes::from_static(b"state")),
            Part::Entries(pb::Entries {
                entries: vec![entry],
            }),
            Part::GroupEnd(pb::GroupEnd { lacking: 3 }),
            Part::End,
        ]
    }

    fn encode(parts: &[Part]) -> Vec<u8> {
        let mut encoder = Encoder::default();
        let bytes = parts.iter().flat_map(|part| encoder.encode(part));
        bytes.collect()
    }

    fn decode(bytes: &[u8]) -> Result<Vec<Part>, FileError> {
        let (mut reader, header) = Reader::open(bytes)?;
        let mut parts = vec![Part::Header(header)];
        while parts.last() != Some(&Part::End) {
            parts.push(reader.next()?);
        }
        Ok(parts)
    }

    #[test]
    fn the_first_format_is_read_and_written() {
        assert_eq!(decode(STORED).unwrap(), parts());
        assert_eq!(encode(&parts()), STORED);
    }

    #[test]
    fn a_backup_that_is_truncated_or_damaged_anywhere_is_rejected() {
        let whole = encode(&parts());
        for end in 0..whole.len() {
            let error = decode(&whole[..end]).unwrap_err();
            match end {
                0..8 => assert!(matches!(error, FileError::NotABackup), "{end}: {error}"),
                _ => assert!(matches!(error, FileError::Cut(_)), "{end}: {error}"),
            }
        }
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x10;
            assert!(decode(&damaged).is_err(), "byte {at}");
        }
        let longer = [&whole[..], b"x"].concat();
        assert!(matches!(decode(&longer), Err(FileError::Damaged(_))));
        let [header, state, entries, end, last] = parts().try_into().unwrap();
        let (one, other) = (
            encode(std::slice::from_ref(&header)),
            encode(&[header, state]),
        );
        assert_eq!(other[..one.len()], one);
        let swapped = encode(&[entries, end, last]);
        assert!(decode(&[&one[..], &swapped[8..]].concat()).is_err());
    }

    #[test]
    fn a_newer_format_and_an_aborted_backup_have_specific_errors() {
        let mut later = parts();
        if let Part::Header(header) = &mut later[0] {
            header.version = 2;
        }
        let error = decode(&encode(&later)).unwrap_err().to_string();
        assert_eq!(
            error,
            "the backup has format 2, but this version reads format 1"
        );
        let mut given_up = parts();
        given_up.truncate(2);
        given_up.push(Part::Failed("no room".to_owned()));
        let error = decode(&encode(&given_up)).unwrap_err().to_string();
        assert_eq!(error, "the node could not finish the backup: no room");
    }
}
