//! Third-party client libraries. Each has a driver in `interop/` that runs any number of clients
//! and exchanges JSON lines with the harness.

use std::io;
use std::path::{Path, PathBuf};

use tokio::process::Command;

/// A package and its driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Package {
    /// The official client, from npm.
    SocketIoClient,
    /// `python-socketio` from PyPI: its asynchronous client.
    PythonSocketio,
    /// `rust_socketio` from crates.io: its asynchronous client.
    RustSocketio,
}

impl Package {
    /// The package's name in its registry.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::SocketIoClient => "socket.io-client",
            Self::PythonSocketio => "python-socketio",
            Self::RustSocketio => "rust_socketio",
        }
    }

    /// Whether the client recovers its session when it reconnects. Other clients start a new
    /// session, receive only live events, and must join their rooms again.
    #[must_use]
    pub fn resumes(self) -> bool {
        self == Self::SocketIoClient
    }

    /// The command that starts the package's driver.
    ///
    /// # Errors
    /// When the driver is not installed. The error says how to install it.
    pub fn command(self) -> io::Result<Command> {
        let interop = Path::new(env!("CARGO_MANIFEST_DIR")).join("interop");
        let installed = crate::prerequisite::installed(match self {
            Self::SocketIoClient => "cluster-tests/interop/node_modules/socket.io-client",
            Self::PythonSocketio => ".tools/venv/bin/python",
            Self::RustSocketio => {
                "cluster-tests/interop/rust_socketio/target/debug/rust-socketio-driver"
            }
        })?;
        let (program, args): (PathBuf, &[&str]) = match self {
            Self::SocketIoClient => ("node".into(), &["client.mjs"]),
            Self::PythonSocketio => (installed, &["python/client.py"]),
            Self::RustSocketio => (installed, &[]),
        };
        let mut command = Command::new(program);
        command.args(args).current_dir(interop);
        Ok(command)
    }
}
