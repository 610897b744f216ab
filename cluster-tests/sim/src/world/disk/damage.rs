//! Changes durable bytes of a disk, and remembers which ones are wrong.

use std::borrow::Cow;
use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{Change, Content, Disk, Entry, StoredFile};
use crate::world::files;

impl Content {
    /// The bytes as the node wrote them.
    pub(super) fn undamaged(&self) -> Cow<'_, [u8]> {
        let mut bytes = Cow::from(&self.bytes[..]);
        for (at, original) in &self.originals {
            bytes.to_mut()[*at] = *original;
        }
        bytes
    }
}

impl Disk {
    /// The durable bytes of each file without damage, up to the last one that is not zero.
    pub(crate) fn undamaged_files(&self) -> Vec<StoredFile> {
        let image = self.image.borrow();
        let stored = image.named_files().filter_map(|(path, file)| {
            let bytes = file.durable.undamaged();
            let bytes = bytes[..=bytes.iter().rposition(|byte| *byte != 0)?].to_vec();
            let path = path.display().to_string();
            Some(StoredFile { path, bytes })
        });
        stored.collect()
    }

    /// Makes the files with this part in their paths durable, as the kernel does after a while.
    pub(crate) fn write_back(&self, part: &str) {
        let image = &mut *self.image.borrow_mut();
        for (path, entry) in &image.names {
            if let Entry::File(id) = entry
                && path.to_string_lossy().contains(part)
            {
                image.files.get_mut(id).expect("a name has a file").sync();
            }
        }
    }

    /// Replaces durable bytes. The page cache does not hide the change.
    pub(crate) fn damage(&self, path: &str, range: Range<usize>, change: impl Fn(u8) -> u8) {
        let image = &mut *self.image.borrow_mut();
        let Entry::File(id) = image.names[Path::new(path)] else {
            return;
        };
        let file = image.files.get_mut(&id).expect("a name has a file");
        let Content {
            bytes, originals, ..
        } = &mut file.durable;
        for at in range.clone() {
            let changed = change(bytes[at]);
            if changed != bytes[at] && !originals.contains_key(&at) {
                originals.insert(at, std::mem::replace(&mut bytes[at], changed));
            }
        }
        let mut synced = file.clone();
        synced.sync();
        let bytes = &synced.durable.bytes;
        let bytes = &bytes[range.start.min(bytes.len())..range.end.min(bytes.len())];
        if let Some(cache) = file.stale_cache.as_mut().filter(|_| !bytes.is_empty()) {
            cache.apply(&Change::Write(range.start as u64, bytes.to_vec()));
        }
        let written = files::unrecorded(|| {
            let file = fs::File::options().write(true).open(path)?;
            file.write_all_at(bytes, range.start as u64)
        });
        written.expect("the working directory is writable");
        self.was_damaged.set(true);
    }

    /// The name of a file in which a reader still finds damage.
    pub(crate) fn damaged_file(&self) -> Option<String> {
        let image = self.image.borrow();
        let (path, _) = image.named_files().find(|(_, file)| {
            !file.durable.originals.is_empty() && {
                let mut cached = (*file).clone();
                cached.sync();
                !cached.durable.originals.is_empty()
            }
        })?;
        Some(path.display().to_string())
    }
}
