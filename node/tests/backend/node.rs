//! A node whose clients wait for backends.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use roomcast::internal::{Bundle, Operator};
use roomcast::{Namespace, ServeConfig, Server};
use roomcast_platform::tls::ClusterSecret;
use roomcast_proto::api::Hello;
use roomcast_testkit::wire::Wire;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tonic::Status;

use crate::mock::MockBackend;

/// The timeout for every wait. It is far longer than any step takes.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

/// Long enough for any immediate message to arrive.
pub(crate) const SOON: Duration = Duration::from_millis(300);

/// Makes all clients of a development node wait for a backend.
pub(crate) const ALL_OWNED: &str = "backends = { '/*' = 'test' }";

/// Gives a document the tokens of [`FILES`].
pub(crate) const WITH_TOKENS: &str = "api_token_file = 'FOLDER/tokens'";

/// The files that a document can name as `FOLDER/NAME`. The secret is 32 bytes of 7, or of 8.
const FILES: [(&str, &str); 3] = [
    (
        "tokens",
        "test all test-0123456789abcdef\n\
         shop backend shop-0123456789abcdef\n\
         games backend games-0123456789abcdef\n\
         a backend,/a a-0123456789abcdef\n\
         b backend,/b b-0123456789abcdef",
    ),
    (
        "secret-7",
        "whsec_BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=",
    ),
    (
        "secret-8",
        "whsec_CAgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAg=",
    ),
];

const CLUSTER_SECRET: &str = "4f1c9a7be2d3408c95b6e0a17d28f3c1";

/// A ready node.
pub(crate) struct Node {
    pub(crate) server: Server,
    operator: Operator,
    is_development: bool,
    dir: TempDir,
}

fn in_folder(document: &str, folder: &Path) -> String {
    document.replace("FOLDER", folder.to_str().expect("a path"))
}

impl Node {
    pub(crate) async fn start() -> Self {
        Self::configured(&[]).await
    }

    pub(crate) async fn configured(settings: &[(&str, &str)]) -> Self {
        Self::with_document(settings, ALL_OWNED).await
    }

    pub(crate) async fn with_document(settings: &[(&str, &str)], document: &str) -> Self {
        Self::serving(settings, document, None).await
    }

    /// Starts a node that serves a namespace in process.
    pub(crate) async fn serving(
        settings: &[(&str, &str)],
        document: &str,
        own: Option<(&str, Namespace)>,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in FILES {
            std::fs::write(dir.path().join(name), text).expect("written");
        }
        let usual = [
            ("disk_reserve_bytes", "0"),
            ("create", "on"),
            ("secret", CLUSTER_SECRET),
        ];
        let config = ServeConfig::single_node(dir.path().join("data"));
        let config = config.with([&usual, settings].concat());
        let config = config.and_then(|it| it.with_document(in_folder(document, dir.path())));
        let peer = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let seeds = vec![peer.local_addr().expect("an address").to_string()];
        let mut building = Server::builder(config.expect("valid settings")).peer_listener(peer);
        if let Some((name, namespace)) = own {
            building = building.namespace(name, namespace);
        }
        let server = building.start().await.expect("it starts");
        timeout(LIMIT, server.ready()).await.expect("it is ready");
        let secret: ClusterSecret = CLUSTER_SECRET.parse().expect("a secret");
        Self {
            server,
            operator: Operator::new(seeds, Some(&secret)),
            is_development: !settings.contains(&("mode", "production")),
            dir,
        }
    }

    /// Applies a document, and returns the losses that its preview has named.
    pub(crate) async fn apply(&self, document: &str) -> Vec<String> {
        let folder = self.dir.path();
        let file = |(name, text): (&str, &str)| {
            let path = in_folder(&format!("FOLDER/{name}"), folder);
            (path, text.to_owned())
        };
        let (text, files) = (in_folder(document, folder), BTreeMap::from(FILES.map(file)));
        let bundle = Bundle::new(self.is_development, text, files);
        let preview = self.operator.preview(&bundle).await.expect("a preview");
        let applied = self.operator.commit(&bundle, preview.version, false);
        applied.await.expect("it is in effect");
        preview.losses
    }

    /// Connects a backend with the token that has this name.
    pub(crate) async fn dial_as(&self, name: &str, hello: Hello) -> Result<MockBackend, Status> {
        let token = format!("{name}-0123456789abcdef");
        MockBackend::try_dial_with(self.server.api_addr(), hello, Some(&token)).await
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
