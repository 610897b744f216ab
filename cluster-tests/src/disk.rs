//! Disks for fault tests: an in-memory file system that can be filled, and a file-backed one that
//! can be frozen. Both require permission to mount.
//!
//! Declare a disk before the cluster that uses it, because dropping the disk unmounts it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::statvfs;
use tempfile::TempDir;

/// The file that fills the disk.
const BALLAST: &str = "ballast";
/// The smallest step in which the disk is filled.
const CRUMB: u64 = 4 * 1024;
/// Freezes `$0` and prints a line. Thaws it when standard input closes, or after one minute.
const FREEZE: &str = r#"fsfreeze -f "$0" && echo && timeout 60 cat; fsfreeze -u "$0""#;

/// A mounted file system.
#[derive(Debug)]
pub struct Disk {
    /// Holds the mount point and the image.
    folder: TempDir,
    /// While the disk is frozen, the shell that thaws it. The shell outlives this process, because
    /// `sync` waits for a frozen file system and would hang the whole machine.
    frozen: Option<Child>,
}

impl Disk {
    /// Mounts an in-memory disk, with `size` in the syntax of `mount`. Returns `None` if the user
    /// may not mount.
    ///
    /// # Errors
    /// When it cannot be mounted for another reason.
    pub fn in_memory(size: &str) -> io::Result<Option<Self>> {
        let disk = Self::folder()?;
        let (path, kind, options) = (disk.path(), Some("tmpfs"), format!("size={size}"));
        match mount(kind, &path, kind, MsFlags::empty(), Some(options.as_str())) {
            Ok(()) => Ok(Some(disk)),
            Err(Errno::EPERM | Errno::EACCES) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Mounts an ext4 image of `bytes` bytes, which can be frozen. Returns `None` if it cannot be
    /// mounted.
    ///
    /// # Errors
    /// When the image cannot be created.
    pub fn that_freezes(bytes: u64) -> io::Result<Option<Self>> {
        let disk = Self::folder()?;
        let image = disk.folder.path().join("image");
        File::create(&image)?.set_len(bytes)?;
        let made = run("mkfs.ext4", &["-q".as_ref(), &image]);
        let mounted = made
            && run(
                "mount",
                &["-o".as_ref(), "loop".as_ref(), &image, &disk.path()],
            );
        Ok(mounted.then_some(disk))
    }

    /// Whether this user can mount a disk that freezes.
    #[must_use]
    pub fn can_freeze() -> bool {
        Self::that_freezes(16 << 20).is_ok_and(|disk| disk.is_some())
    }

    fn folder() -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::create_dir(folder.path().join("mounted"))?;
        let frozen = None;
        Ok(Self { folder, frozen })
    }

    /// The mount point.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.folder.path().join("mounted")
    }

    /// Fills the disk until `left` bytes are free.
    ///
    /// # Errors
    /// When the disk cannot be filled.
    pub fn fill(&self, left: u64) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let mut ballast = options.create(true).append(true).open(self.ballast())?;
        // One file cannot take all free space, because its metadata needs some.
        let mut step = i64::MAX.cast_unsigned();
        while step >= CRUMB {
            let taken = ballast.metadata()?.len().cast_signed();
            let wanted = free_bytes(&self.path())?.saturating_sub(left).min(step);
            if wanted == 0 {
                break;
            }
            match fallocate(
                &ballast,
                FallocateFlags::empty(),
                taken,
                wanted.cast_signed(),
            ) {
                Ok(()) => {}
                Err(Errno::ENOSPC) => step = wanted / 2,
                Err(error) => return Err(error.into()),
            }
        }
        if left > 0 {
            return Ok(());
        }
        // Fill the remaining partial blocks.
        loop {
            match ballast.write_all(&[1; 4096]) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Frees the space that [`Disk::fill`] took.
    ///
    /// # Errors
    /// When the disk was not filled.
    pub fn empty(&self) -> io::Result<()> {
        fs::remove_file(self.ballast())
    }

    fn ballast(&self) -> PathBuf {
        self.path().join(BALLAST)
    }

    /// Blocks all writes for at most one minute. Returns false if the disk cannot be frozen.
    #[must_use]
    pub fn freeze(&mut self) -> bool {
        let mut shell = Command::new("sh");
        shell.args(["-c", FREEZE]).arg(self.path());
        // Keep Ctrl-C from reaching the shell.
        shell.process_group(0);
        let shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        self.frozen = shell.ok();
        let said = self.frozen.as_mut().and_then(|shell| shell.stdout.as_mut());
        said.is_some_and(|said| said.read_exact(&mut [0]).is_ok())
    }

    /// Unblocks writes. Returns false on failure.
    #[must_use]
    pub fn thaw(&mut self) -> bool {
        let shell = self.frozen.take().map(Child::wait_with_output);
        shell.is_some_and(|end| end.is_ok_and(|end| end.status.success()))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A frozen disk would block its processes forever.
        if self.thaw() {
            println!("{} was frozen until its end", self.path().display());
        }
        if let Err(error) = umount2(&self.path(), MntFlags::MNT_DETACH) {
            println!("{} is still mounted: {error}", self.path().display());
        }
    }
}

/// Bytes that can still be written to the file system of a directory. It is private, because other
/// programs change the free space of every disk that a test did not mount itself.
fn free_bytes(dir: &Path) -> io::Result<u64> {
    let space = statvfs(dir)?;
    Ok(space.blocks_available() * space.fragment_size())
}

/// Runs a program, and returns whether it exists and succeeded.
fn run(program: &str, args: &[&Path]) -> bool {
    let output = Command::new(program).args(args).output();
    output.is_ok_and(|output| output.status.success())
}
