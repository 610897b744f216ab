//! A node whose clients wait for backends.

use std::time::Duration;

use roomcast::{Namespace, ServeConfig, Server};
use roomcast_testkit::wire::Wire;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::mock::MockBackend;

/// The timeout for every wait. It is far longer than any step takes.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

/// Long enough for any immediate message to arrive.
pub(crate) const SOON: Duration = Duration::from_millis(300);

/// A ready node.
pub(crate) struct Node {
    pub(crate) server: Server,
    _dir: TempDir,
    _file: Option<tempfile::NamedTempFile>,
}

impl Node {
    pub(crate) async fn start() -> Self {
        Self::configured(&[]).await
    }

    /// Starts a node with fallback policies. Without a policy, every namespace is open in
    /// development and none in production. A production node lets guests use `/lab-*`.
    pub(crate) async fn with_policies(mode: &str, policies: &str, wait: &str) -> Self {
        let settings = [
            ("mode", mode),
            ("backend_policies", policies),
            ("test_backend_wait", wait),
        ];
        let policy = "['/lab-*'.guests]\nr = 'join members'";
        match mode {
            "production" => Self::with_file("policy_file", policy, &settings).await,
            _ => Self::configured(&settings).await,
        }
    }

    /// Starts a node whose setting `name` is a file with this text.
    pub(crate) async fn with_file(name: &str, text: &str, settings: &[(&str, &str)]) -> Self {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let path = [(name, file.path().to_str().expect("a path"))];
        let node = Self::configured(&[settings, &path].concat()).await;
        Self {
            _file: Some(file),
            ..node
        }
    }

    pub(crate) async fn configured(settings: &[(&str, &str)]) -> Self {
        Self::serving(settings, None).await
    }

    /// Starts a node that serves a namespace in process.
    pub(crate) async fn serving(settings: &[(&str, &str)], own: Option<(&str, Namespace)>) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let usual = [("disk_reserve_bytes", "0"), ("backend_policies", "/*=wait")];
        let config = ServeConfig::single_node(dir.path()).with([&usual, settings].concat());
        let config = config.expect("valid settings");
        let mut building = Server::builder(config);
        if let Some((name, namespace)) = own {
            building = building.namespace(name, namespace);
        }
        let server = building.start().await.expect("it starts");
        timeout(LIMIT, server.ready()).await.expect("it is ready");
        Self {
            server,
            _dir: dir,
            _file: None,
        }
    }

    /// Connects a backend that serves these namespaces and admits their clients.
    pub(crate) async fn program(&self, namespaces: &[&str]) -> MockBackend {
        MockBackend::dial(self.server.api_addr(), MockBackend::hello(namespaces)).await
    }

    /// Opens a client connection.
    pub(crate) async fn client(&self) -> Wire {
        Wire::connect(self.server.client_addr(), "").await.unwrap()
    }

    /// Connects a client to `/a`, which the backend admits as `ann`. Returns it with its socket ID.
    pub(crate) async fn joined(&self, program: &mut MockBackend) -> (Wire, String) {
        let mut client = self.client().await;
        client.send("40/a,").await;
        let id = program.welcome("ann").await;
        client.connected("/a").await;
        (client, id)
    }

    pub(crate) async fn end(self) {
        let ending = timeout(LIMIT, self.server.shutdown());
        ending.await.expect("it ends");
    }
}
