//! A node whose clients wait for backends.

use std::time::Duration;

use roomcast::config::{Mode, NamespacePattern, Policy};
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
    _policy: Option<tempfile::NamedTempFile>,
}

impl Node {
    pub(crate) async fn start() -> Self {
        Self::configured(|_| {}).await
    }

    /// Starts a node with fallback policies. Without a policy, every namespace is open in
    /// development and none in production. A production node lets guests use `/lab-*`.
    pub(crate) async fn with_policies(
        mode: Mode,
        policies: &[(&str, Policy)],
        wait: Duration,
    ) -> Self {
        let pattern = |name| NamespacePattern::parse(name).expect("a pattern");
        let policies = policies
            .iter()
            .map(|(name, policy)| (pattern(name), *policy));
        let policies = policies.collect();
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "['/lab-*'.guests]\nr = 'join members'").expect("written");
        let node = Self::configured(|config| {
            config.mode = mode;
            config.policy_file = (mode == Mode::Production).then(|| file.path().to_owned());
            config.backends.policies = policies;
            config.backends.wait = wait;
        })
        .await;
        Self {
            _policy: Some(file),
            ..node
        }
    }

    pub(crate) async fn configured(configure: impl FnOnce(&mut ServeConfig)) -> Self {
        Self::serving(configure, None).await
    }

    /// Starts a node that serves a namespace in process.
    pub(crate) async fn serving(
        configure: impl FnOnce(&mut ServeConfig),
        own: Option<(&str, Namespace)>,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut config = ServeConfig::single_node(dir.path());
        config.disk_reserve_bytes = 0;
        let every = NamespacePattern::parse("/*").expect("a pattern");
        config.backends.policies = vec![(every, Policy::Wait)];
        configure(&mut config);
        let mut building = Server::builder(config);
        if let Some((name, namespace)) = own {
            building = building.namespace(name, namespace);
        }
        let server = building.start().await.expect("it starts");
        timeout(LIMIT, server.ready()).await.expect("it is ready");
        Self {
            server,
            _dir: dir,
            _policy: None,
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
