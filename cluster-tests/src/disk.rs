//! Disks for fault tests: an in-memory file system that can be filled, and a file-backed one that
//! can be frozen. Both require permission to mount.
//!
//! Declare a disk before the cluster that uses it, because dropping the disk unmounts it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use roomcast_platform::os;
use tempfile::TempDir;

use crate::prerequisite::{declare, unsupported};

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
    /// Mounts an in-memory disk, with `size` in the syntax of `mount`.
    ///
    /// # Errors
    /// When it cannot be mounted.
    pub fn in_memory(size: &str) -> io::Result<Self> {
        Self::folder()?.mount("tmpfs", &format!("size={size}"), "tmpfs".as_ref())
    }

    /// Mounts an ext4 image of `bytes` bytes, which can be frozen.
    ///
    /// # Errors
    /// When the image cannot be created or mounted.
    pub fn that_freezes(bytes: u64) -> io::Result<Self> {
        // Only a user who may mount needs mkfs.ext4.
        drop(Self::in_memory("1m")?);
        let disk = Self::folder()?;
        let image = disk.folder.path().join("image");
        File::create(&image)?.set_len(bytes)?;
        run(Command::new("mkfs.ext4").arg("-q").arg(&image))?;
        disk.mount("ext4", "loop", &image)
    }

    fn mount(self, kind: &str, options: &str, source: &Path) -> io::Result<Self> {
        let mut mount = Command::new("mount");
        mount.args(["-t", kind, "-o", options]).arg(source);
        if let Err(error) = run(mount.arg(self.path())) {
            return Err(unsupported(&format!("cannot mount {kind}: {error}")));
        }
        Ok(self)
    }

    fn folder() -> io::Result<Self> {
        declare("a mounted disk");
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
            let taken = ballast.metadata()?.len();
            let free = os::free_bytes(&ballast)?;
            let wanted = free.saturating_sub(left).min(step);
            if wanted == 0 {
                break;
            }
            let mut allocate = Command::new("fallocate");
            allocate.args(["-o", &taken.to_string(), "-l", &wanted.to_string()]);
            match run(allocate.arg(self.ballast())) {
                Err(error) if error.to_string().contains("No space left") => step = wanted / 2,
                result => result?,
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
        if let Err(error) = run(Command::new("umount").arg("-l").arg(self.path())) {
            println!("{error}");
        }
    }
}

/// Runs a program that must succeed. The error contains the program's message.
fn run(command: &mut Command) -> io::Result<()> {
    let message = match command.env("LC_ALL", "C").output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
        Err(error) => format!("{}: {error}", command.get_program().display()),
    };
    Err(io::Error::other(message.lines().next().unwrap_or_default()))
}
