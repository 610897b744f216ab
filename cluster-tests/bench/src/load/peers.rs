//! Runs other servers that handle the same events as the built-in handler, for `make bench
//! PEERS=1`. Their programs are in `cluster-tests/bench/peers/`.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use roomcast_cluster_tests::ports::PortBlock;
use roomcast_cluster_tests::process::{Launch, NodeProcess};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// The deadline for a server to listen.
const READY_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);
/// The port slot after those of the nodes, for Redis.
const SHARED_SLOT: u16 = 15;

/// A server to compare with.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    /// The name in the tables.
    pub(crate) name: &'static str,
    program: Program,
    nodes: u16,
    /// The Redis adapter that connects the nodes. A single node has none.
    adapter: Option<&'static str>,
}

#[derive(Debug, Clone, Copy)]
enum Program {
    Socketioxide,
    SocketIo,
    SocketIoCompressed,
}

/// All servers to compare with.
pub(crate) const PEERS: [Peer; 5] = [
    Peer::single("socketioxide", Program::Socketioxide),
    Peer::cluster("socketioxide x 3, Redis", Program::Socketioxide, "pubsub"),
    SOCKET_IO,
    Peer::cluster("socket.io x 3, Redis", Program::SocketIo, "pubsub"),
    Peer::cluster("socket.io x 3, Redis Streams", Program::SocketIo, "streams"),
];
/// One Node.js server.
pub(crate) const SOCKET_IO: Peer = Peer::single("socket.io", Program::SocketIo);
/// One Node.js server with `perMessageDeflate`.
pub(crate) const SOCKET_IO_COMPRESSED: Peer =
    Peer::single("socket.io, compressed", Program::SocketIoCompressed);

/// A server's processes. Dropping the value stops them.
#[derive(Debug)]
pub(crate) struct RunningPeer {
    /// Where clients connect.
    pub(crate) clients: Vec<SocketAddr>,
    processes: Vec<NodeProcess>,
    _ports: PortBlock,
    _dir: TempDir,
}

impl RunningPeer {
    /// Process ids, including that of Redis.
    #[must_use]
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().filter_map(NodeProcess::pid).collect()
    }
}

impl Peer {
    const fn single(name: &'static str, program: Program) -> Self {
        Self {
            name,
            program,
            nodes: 1,
            adapter: None,
        }
    }

    const fn cluster(name: &'static str, program: Program, adapter: &'static str) -> Self {
        Self {
            name,
            program,
            nodes: 3,
            adapter: Some(adapter),
        }
    }

    /// Whether the server joins a room that is named in the connect.
    pub(crate) fn joins_in_connect(&self) -> bool {
        matches!(self.program, Program::Socketioxide)
    }

    /// Starts the servers and waits until they listen.
    ///
    /// # Errors
    /// When a server does not listen. The error names it and contains its last output.
    pub(crate) async fn start(&self) -> io::Result<RunningPeer> {
        let (ports, dir) = (PortBlock::claim()?, tempfile::tempdir()?);
        let mut processes = Vec::new();
        let shared = ports.addr(SHARED_SLOT);
        if self.adapter.is_some() {
            let port = shared.port().to_string();
            let args = ["--bind", "127.0.0.1", "--port", &port, "--save", ""];
            let launch = launch("redis-server", "redis-server".into(), &args, dir.path());
            processes.push(listening(launch, shared).await?);
        }
        let clients: Vec<SocketAddr> = (1..=self.nodes).map(|node| ports.addr(node)).collect();
        for (addr, node) in clients.iter().zip(1..) {
            let (addr_text, shared) = (addr.to_string(), shared.to_string());
            let mut args = vec![addr_text.as_str()];
            args.extend(
                self.adapter
                    .iter()
                    .flat_map(|kind| [*kind, shared.as_str()]),
            );
            if matches!(self.program, Program::SocketIoCompressed) {
                args.push("deflate");
            }
            let (program, script) = self.program.files();
            args.splice(..0, script.as_deref());
            let name = format!("{}, node {node}", self.name);
            processes.push(listening(launch(&name, program, &args, dir.path()), *addr).await?);
        }
        Ok(RunningPeer {
            clients,
            processes,
            _ports: ports,
            _dir: dir,
        })
    }
}

impl Program {
    /// The program, and the script that it runs.
    fn files(self) -> (PathBuf, Option<String>) {
        let peers = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        match self {
            Self::Socketioxide => {
                let built = "socketioxide/target/release/socketioxide-peer";
                (peers.join(built), None)
            }
            Self::SocketIo | Self::SocketIoCompressed => {
                let script = peers.join("socketio/server.mjs").display().to_string();
                ("node".into(), Some(script))
            }
        }
    }
}

fn launch(name: &str, binary: PathBuf, args: &[&str], dir: &Path) -> Launch {
    let launch = Launch {
        name: name.to_owned(),
        binary,
        args: args.iter().map(|arg| (*arg).to_owned()).collect(),
        env: Vec::new(),
        log: dir.join(format!("{name}.log")),
    };
    launch.bound()
}

/// Starts a server, and waits until it accepts connections.
async fn listening(launch: Launch, addr: SocketAddr) -> io::Result<NodeProcess> {
    let (name, started) = (launch.name.clone(), Instant::now());
    let process = NodeProcess::start(launch)?;
    while TcpStream::connect(addr).await.is_err() {
        if process.has_ended() || started.elapsed() > READY_WITHIN {
            let text = format!("{name} does not start: {}", process.tail());
            return Err(io::Error::other(text));
        }
        sleep(POLL).await;
    }
    Ok(process)
}
