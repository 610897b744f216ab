//! Prepares the machine for a node: its user, its directories, its binary and its configuration.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::unistd::{User, geteuid};
use roomcast_platform::files::private;

use super::{CONFIG, local};
use crate::cli::Failure;
use crate::config::{FILE_KEY, Origin, ServeConfig, Sources};

const USER: &str = "roomcast";
const CONFIG_DIR: &str = "/etc/roomcast";
const BINARY: &str = "/usr/local/bin/roomcast";
/// A package manager keeps this binary up to date, so it is not copied.
const PACKAGED_BINARY: &str = "/usr/bin/roomcast";
/// Exists if systemd manages this machine (see `sd_booted(3)`).
const SYSTEMD_MARK: &str = "/run/systemd/system";

pub(super) fn require_root_and_systemd() -> Result<(), &'static str> {
    if !Path::new(SYSTEMD_MARK).is_dir() {
        return Err("this machine does not run systemd; start `roomcast serve` in another way");
    }
    match geteuid().is_root() {
        true => Ok(()),
        false => Err("installing a node needs root; run this command with sudo"),
    }
}

/// Checks the text as the node will. That needs a file in the configuration's directory, because
/// paths are relative to it. Errors name `source` instead.
pub(super) fn validate(text: &str, source: &Path) -> Result<ServeConfig, Failure> {
    let is_new = !Path::new(CONFIG_DIR).exists();
    let candidate = Path::new(CONFIG).with_extension("candidate");
    create_public_dir(Path::new(CONFIG_DIR))?;
    replace(&candidate, text.as_bytes(), 0o600, 0)?;
    let flags = [(FILE_KEY.flag, candidate.display().to_string())];
    // The service has none of this process's variables.
    let checked = ServeConfig::check(Sources::collect(&flags, &|_| None));
    fs::remove_file(&candidate).map_err(cannot("remove", &candidate))?;
    if is_new {
        fs::remove_dir(CONFIG_DIR).ok();
    }
    let checked = checked.and_then(|config| config.require_secret().map(|()| config));
    checked.map_err(|mut errors| {
        for error in &mut errors.0 {
            if let Some(Origin::File(path)) = &mut error.origin {
                source.clone_into(path);
            }
        }
        errors.into()
    })
}

pub(super) fn has_data(data_dir: &Path) -> bool {
    !matches!(roomcast_raft::stored_groups(data_dir), Ok(None))
}

/// Rejects a configuration with which a member would leave its data behind.
pub(super) fn require_kept_data(previous: Option<&str>, new: Option<&Path>) -> Result<(), String> {
    let old = previous.and_then(local::data_dir);
    let Some(old) = old.map(|old| Path::new(CONFIG_DIR).join(old)) else {
        return Ok(());
    };
    if !has_data(&old) || new.is_some_and(has_data) {
        return Ok(());
    }
    Err(format!(
        "the node would no longer use its data in `{}`, so nothing was changed; stop the node and \
         move the data, or run `roomcast remove-node` and delete the data",
        old.display()
    ))
}

/// The node's user, which is created if it is missing.
pub(super) fn user() -> Result<User, Failure> {
    if let Some(user) = User::from_name(USER)? {
        return Ok(user);
    }
    let flags = "--system --user-group --no-create-home --home-dir /nonexistent \
        --shell /usr/sbin/nologin";
    execute("useradd", &Vec::from_iter(flags.split(' ').chain([USER])))?;
    Ok(User::from_name(USER)?.ok_or("useradd has not created the user roomcast")?)
}

/// Gives a new or empty directory to the user. Any other directory must be the user's already.
pub(super) fn create_data_dir(dir: &Path, user: &User) -> Result<(), String> {
    let shown = dir.display();
    // The unit would interpret other characters.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if !shown.to_string().chars().all(is_plain) {
        return Err(format!(
            "data_dir is `{shown}`; expected: only letters, digits and the characters /._-"
        ));
    }
    dir.parent().map(create_public_dir).transpose()?;
    private::create_dir_all(dir).map_err(cannot("create", dir))?;
    let (uid, gid) = (user.uid.as_raw(), user.gid.as_raw());
    if dir.metadata().map_err(cannot("read", dir))?.uid() == uid {
        return Ok(());
    }
    let mut entries = fs::read_dir(dir).map_err(cannot("read", dir))?.flatten();
    if entries.any(|entry| entry.file_name() != "lost+found") {
        return Err(format!(
            "data_dir `{shown}` is not empty, and belongs to another user; expected: a new \
             directory, or a node's data after `chown -R {USER}: {shown}`"
        ));
    }
    chown(dir, Some(uid), Some(gid)).map_err(cannot("change the owner of", dir))
}

/// Returns the path from which the service starts this program.
pub(super) fn install_binary() -> Result<PathBuf, Failure> {
    let own = std::env::current_exe()?;
    if own == Path::new(BINARY) || own == Path::new(PACKAGED_BINARY) {
        return Ok(own);
    }
    let binary = Path::new(BINARY);
    binary.parent().map(create_public_dir).transpose()?;
    let source = File::open(&own).map_err(cannot("read", &own))?;
    replace(binary, source, 0o755, 0)?;
    Ok(binary.to_owned())
}

/// The node can read its configuration, but cannot change it.
pub(super) fn install_config(text: &str, user: &User) -> Result<(), String> {
    create_public_dir(Path::new(CONFIG_DIR))?;
    replace(Path::new(CONFIG), text.as_bytes(), 0o640, user.gid.as_raw())
}

/// Replaces a file atomically, so that a running binary and a crash leave no partial file.
pub(super) fn replace(path: &Path, mut from: impl Read, mode: u32, gid: u32) -> Result<(), String> {
    let next = path.with_extension("next");
    let written = private::create(&next).and_then(|mut file| {
        io::copy(&mut from, &mut file)?;
        fchown(&file, None, Some(gid))?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(&next, path)
    });
    let written = written.inspect_err(|_| drop(fs::remove_file(&next)));
    written.map_err(cannot("write", path))
}

/// Creates the missing directories of a path so that all users can pass, whatever the umask is.
fn create_public_dir(dir: &Path) -> Result<(), String> {
    for dir in Vec::from_iter(dir.ancestors()).into_iter().rev() {
        match fs::create_dir(dir) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created
                .and_then(|()| fs::set_permissions(dir, Permissions::from_mode(0o755)))
                .map_err(cannot("create", dir))?,
        }
    }
    Ok(())
}

/// Runs a program, and returns its output.
pub(super) fn execute(program: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(program);
    let output = command.args(arguments).stdin(Stdio::null()).output();
    let problem = match output {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    let arguments = arguments.join(" ");
    Err(format!("`{program} {arguments}` failed: {problem}"))
}

fn cannot(verb: &str, path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("cannot {verb} `{}`: {error}", path.display())
}
