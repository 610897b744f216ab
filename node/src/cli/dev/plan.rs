//! Assigns ports, directories and command lines to the nodes of a development cluster.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use roomcast_platform::files::private;
use roomcast_types::ids::NodeId;

use super::files::Files;
use crate::config::{DevSettings, Mode, reachable};

/// The default drain timeout. It is short because a user is waiting at the terminal.
const DRAIN_TIMEOUT: &str = "5s";
/// The offset of the login server's port from the load balancer's.
const LOGIN_PORT: u16 = 10;
/// The file in the data directory that records the number of nodes at bootstrap.
const COUNT_FILE: &str = "nodes";

/// The addresses and command line of one node.
#[derive(Debug, Clone)]
pub(crate) struct NodePlan {
    /// The node ID, starting at 1.
    pub(crate) id: NodeId,
    /// Client port.
    pub(crate) client: SocketAddr,
    /// API port.
    pub(crate) api: SocketAddr,
    /// Peer port.
    pub(crate) peer: SocketAddr,
    /// The file that receives the node's output.
    pub(crate) log: PathBuf,
    /// The arguments that start this node.
    pub(crate) arguments: Vec<String>,
}

impl NodePlan {
    /// The shell command that starts this node.
    pub(crate) fn command_line(&self, program: &Path) -> String {
        let mut line = quoted(&program.display().to_string());
        for argument in &self.arguments {
            write!(line, " {}", quoted(argument)).expect("writing to a String cannot fail");
        }
        line
    }
}

/// The layout of a development cluster.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The load balancer's address.
    pub(crate) balancer: SocketAddr,
    /// The login server's address, in production mode.
    pub(crate) login: Option<SocketAddr>,
    /// The nodes, sorted by ID.
    pub(crate) nodes: Vec<NodePlan>,
}

impl Plan {
    pub(crate) fn new(config: &DevSettings) -> Self {
        let at = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let bound = |port: u16| SocketAddr::new(config.bind, port);
        let nodes = (1..=config.node_count).map(|id| {
            let mut node = NodePlan {
                id: NodeId::from(id),
                client: at(config.port + id),
                api: at(config.port + 1_000 + id),
                peer: at(config.port + 2_000 + id),
                log: config.data_dir.join(format!("node-{id}.log")),
                arguments: Vec::new(),
            };
            node.arguments = arguments(config, &node);
            node
        });
        Self {
            balancer: bound(config.port),
            login: (config.mode == Mode::Production).then(|| bound(config.port + LOGIN_PORT)),
            nodes: nodes.collect(),
        }
    }

    /// The lines of `node.toml`. They describe node 1, so that commands can call that node.
    pub(super) fn node_settings(&self, mode: Mode) -> String {
        let NodePlan {
            id,
            client,
            api,
            peer,
            ..
        } = &self.nodes[0];
        let members = self.nodes.iter();
        let members = Vec::from_iter(members.map(|it| format!("{}={}", it.id, it.peer)));
        format!(
            "mode = \"{}\"\ninitial_cluster = \"{}\"\n\n\
             # Flags replace these lines on the other nodes.\n\
             node_id = {id}\ndata_dir = \"node-{id}\"\nclient_addr = \"{client}\"\n\
             api_addr = \"{api}\"\npeer_addr = \"{peer}\"\n",
            mode.name(),
            members.join(",")
        )
    }

    /// Whether other machines can connect to the load balancer.
    pub(crate) fn is_exposed(&self) -> bool {
        !self.balancer.ip().to_canonical().is_loopback()
    }

    /// Describes each port that is already in use.
    pub(crate) fn taken_ports(&self) -> Vec<String> {
        let mut ports = vec![(self.balancer, "the load balancer".to_owned())];
        ports.extend(
            self.login
                .map(|login| (login, "the login server".to_owned())),
        );
        for node in &self.nodes {
            ports.push((node.client, format!("the client port of node {}", node.id)));
            ports.push((node.api, format!("the API port of node {}", node.id)));
            ports.push((node.peer, format!("the peer port of node {}", node.id)));
        }
        let taken = ports.into_iter().filter_map(|(address, whose)| {
            let error = TcpListener::bind(address).err()?;
            Some(format!("{address} for {whose}: {error}"))
        });
        taken.collect()
    }

    /// Creates the data directory, or checks that its cluster has the planned number of nodes. The
    /// number cannot change, because the membership is stored in the Raft log.
    ///
    /// # Errors
    /// Returns `Ok(Err(count))` if the directory holds a different number of nodes.
    pub(crate) fn claim(&self, data_dir: &Path) -> io::Result<Result<(), String>> {
        private::create_dir_all(data_dir)?;
        private::close_dir(data_dir, |name| name.starts_with("node"))?;
        let path = data_dir.join(COUNT_FILE);
        let own = self.nodes.len().to_string();
        match std::fs::read_to_string(&path) {
            Ok(count) if count.trim() == own => Ok(Ok(())),
            Ok(count) => Ok(Err(count.trim().to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                writeln!(private::create(&path)?, "{own}")?;
                Ok(Ok(()))
            }
            Err(error) => Err(error),
        }
    }
}

/// The URL at which this machine reaches a listen address.
pub(super) fn url(address: SocketAddr) -> String {
    format!("http://{}/", reachable(address))
}

fn arguments(config: &DevSettings, node: &NodePlan) -> Vec<String> {
    let data_dir = config.data_dir.join(format!("node-{}", node.id));
    let file = Files::in_dir(&config.data_dir).node;
    let is_passed = |flag| config.passed.iter().any(|(passed, _)| *passed == flag);
    let mut flags = vec![
        ("mode", config.mode.name().to_owned()),
        ("node-id", node.id.to_string()),
        ("data-dir", data_dir.display().to_string()),
        ("client-addr", node.client.to_string()),
        ("api-addr", node.api.to_string()),
        ("peer-addr", node.peer.to_string()),
        ("config", file.display().to_string()),
    ];
    if !is_passed("drain-timeout") {
        flags.push(("drain-timeout", DRAIN_TIMEOUT.to_owned()));
    }
    flags.extend(config.passed.iter().cloned());
    let mut arguments = vec!["serve".to_owned()];
    for (flag, text) in flags {
        arguments.push(format!("--{flag}"));
        arguments.push(text);
    }
    arguments
}

fn quoted(word: &str) -> String {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-_./:=,@%+".contains(&b);
    if !word.is_empty() && word.bytes().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn config(node_count: u16, port: u16) -> DevSettings {
        DevSettings {
            node_count,
            port,
            bind: LOCAL,
            data_dir: "it's data".into(),
            client_bundle_dir: None,
            mode: Mode::Development,
            document: None,
            restart: None,
            passed: vec![("groups", "2".to_owned())],
            warnings: Vec::new(),
        }
    }

    #[test]
    fn ports_follow_the_contract_and_settings_are_passed_on() {
        let plan = Plan::new(&config(2, 3000));
        let node = &plan.nodes[1];
        assert_eq!(plan.balancer.port(), 3000);
        assert_eq!(
            [node.client, node.api, node.peer].map(|a| a.port()),
            [3002, 4002, 5002]
        );
        assert_eq!(
            node.command_line(Path::new("/bin/roomcast")),
            "/bin/roomcast serve --mode development --node-id 2 --data-dir 'it'\\''s data/node-2' \
             --client-addr 127.0.0.1:3002 --api-addr 127.0.0.1:4002 --peer-addr 127.0.0.1:5002 \
             --config 'it'\\''s data/node.toml' --drain-timeout 5s --groups 2"
        );
        let settings = plan.node_settings(Mode::Development);
        assert!(settings.contains("initial_cluster = \"1=127.0.0.1:5001,2=127.0.0.1:5002\""));
    }

    #[test]
    fn bind_moves_only_the_load_balancer_and_the_login_server() {
        let mut production = DevSettings {
            bind: Ipv4Addr::UNSPECIFIED.into(),
            mode: Mode::Production,
            ..config(1, 3000)
        };
        let plan = Plan::new(&production);
        assert_eq!(plan.balancer.to_string(), "0.0.0.0:3000");
        assert_eq!(plan.login.unwrap().to_string(), "0.0.0.0:3010");
        let line = plan.nodes[0].command_line(Path::new("roomcast"));
        assert!(!line.contains("0.0.0.0"), "{line}");
        assert!(plan.is_exposed());

        production.bind = LOCAL;
        assert!(!Plan::new(&production).is_exposed());
    }

    #[test]
    fn a_printed_url_never_has_a_wildcard_address() {
        for (address, expected) in [
            ("0.0.0.0:3000", "http://127.0.0.1:3000/"),
            ("[::]:3000", "http://[::1]:3000/"),
            ("192.0.2.7:3000", "http://192.0.2.7:3000/"),
        ] {
            assert_eq!(url(address.parse().unwrap()), expected);
        }
    }

    #[test]
    fn a_taken_port_is_named_with_its_use() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let mut plan = Plan::new(&config(1, 1));
        let free = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        (plan.balancer, plan.nodes[0].client, plan.nodes[0].peer) = (free, free, free);
        plan.nodes[0].api.set_port(port);
        let words = plan.taken_ports();
        assert_eq!(words.len(), 1, "{words:?}");
        assert!(
            words[0].starts_with(&format!("127.0.0.1:{port} for the API port of node 1: ")),
            "{words:?}"
        );
    }

    #[test]
    fn a_cluster_of_another_size_is_not_touched() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Plan::new(&config(3, 1)).claim(dir.path()).unwrap(), Ok(()));
        assert_eq!(Plan::new(&config(3, 9)).claim(dir.path()).unwrap(), Ok(()));
        assert_eq!(
            Plan::new(&config(5, 1)).claim(dir.path()).unwrap(),
            Err("3".to_owned())
        );
    }
}
