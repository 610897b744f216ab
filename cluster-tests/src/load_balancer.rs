//! Runs HAProxy and nginx in front of the nodes, configured as in
//! docs/guides/networking.md, "Load balancer".

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::ports::PortBlock;
use crate::process::{Launch, NodeProcess};

/// The addresses that the manual uses for the load balancers and for the nodes.
const PAGE_FRONTS: [&str; 2] = ["127.0.0.1:3000", "127.0.0.1:3010"];
const PAGE_NODES: [&str; 3] = ["127.0.0.1:3001", "127.0.0.1:3002", "127.0.0.1:3003"];
const STARTED_WITHIN: Duration = Duration::from_secs(30);

/// A load balancer program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// HAProxy, which probes the nodes' readiness.
    Haproxy,
    /// nginx, which infers readiness from the responses to client requests.
    Nginx,
}

/// A running load balancer. Dropping it stops the process.
#[derive(Debug)]
pub struct LoadBalancer {
    /// Where clients connect.
    pub addr: SocketAddr,
    _process: NodeProcess,
    _port: PortBlock,
    _folder: TempDir,
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Self::Haproxy => "haproxy",
            Self::Nginx => "nginx",
        }
    }

    /// The program's configuration from the manual, completed to a whole file.
    fn configuration(self) -> io::Result<String> {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/networking.md");
        let page = fs::read_to_string(page)?;
        let mark = match self {
            Self::Haproxy => "\nbackend roomcast\n",
            Self::Nginx => "\nupstream roomcast {\n",
        };
        // Every second part is the inside of a code fence.
        let mut blocks = page.split("\n```").skip(1).step_by(2);
        let block = blocks.find(|block| block.contains(mark));
        let block = block.ok_or_else(|| io::Error::other("the page has no such block"))?;
        Ok(match self {
            Self::Haproxy => format!("{block}\n"),
            Self::Nginx => format!("events {{}}\nhttp {{\naccess_log off;\n{block}\n}}\n"),
        })
    }

    /// Arguments that run the program in the foreground, as one process.
    fn arguments(self, folder: &Path, file: &Path) -> Vec<String> {
        let [folder, file] = [folder, file].map(|path| path.display().to_string());
        match self {
            Self::Haproxy => vec!["-db".to_owned(), "-f".to_owned(), file],
            Self::Nginx => {
                let settings = "daemon off; master_process off; pid nginx.pid;".to_owned();
                let [p, c, e, g] = ["-p", "-c", "-e", "-g"].map(str::to_owned);
                vec![p, folder, c, file, e, "stderr".to_owned(), g, settings]
            }
        }
    }
}

impl LoadBalancer {
    /// Starts a load balancer in front of three nodes, and waits until it listens.
    ///
    /// # Errors
    /// When it is not installed, or does not start.
    pub async fn start(program: Program, nodes: &[SocketAddr]) -> io::Result<Self> {
        let configuration = |addr: SocketAddr| {
            let mut configuration = program.configuration()?;
            for front in PAGE_FRONTS {
                configuration = configuration.replace(front, &addr.to_string());
            }
            for (shown, node) in PAGE_NODES.iter().zip(nodes) {
                configuration = configuration.replace(shown, &node.to_string());
            }
            Ok(configuration)
        };
        Self::start_with(program, configuration).await
    }

    /// Like [`LoadBalancer::start`], with a configuration for the address that it is given.
    pub(crate) async fn start_with(
        program: Program,
        configuration: impl FnOnce(SocketAddr) -> io::Result<String>,
    ) -> io::Result<Self> {
        let (port, folder) = (PortBlock::claim()?, tempfile::tempdir()?);
        let addr = port.addr(1);
        let file = folder.path().join("configuration");
        fs::write(&file, configuration(addr)?)?;
        let process = NodeProcess::start(Launch {
            name: program.name().to_owned(),
            binary: find(program.name())?,
            args: program.arguments(folder.path(), &file),
            env: Vec::new(),
            log: folder.path().join("log"),
        })?;
        let deadline = Instant::now() + STARTED_WITHIN;
        while TcpStream::connect(addr).await.is_err() {
            if process.has_ended() || Instant::now() > deadline {
                return Err(io::Error::other(process.tail()));
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(Self {
            addr,
            _process: process,
            _port: port,
            _folder: folder,
        })
    }
}

/// Finds a program. Debian installs it in a directory that only root has in its `PATH`.
fn find(name: &str) -> io::Result<PathBuf> {
    crate::prerequisite::declare(name);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders: Vec<PathBuf> = std::env::split_paths(&path).collect();
    folders.push(PathBuf::from("/usr/sbin"));
    let mut files = folders.into_iter().map(|folder| folder.join(name));
    let found = files.find(|file| file.is_file());
    found.ok_or_else(|| {
        let hint = format!("{name} is not installed: `make interop`");
        io::Error::new(io::ErrorKind::NotFound, hint)
    })
}
