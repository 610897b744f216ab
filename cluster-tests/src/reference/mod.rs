//! The reference deployment: the files that `roomcast init` writes, with the policy that
//! docs/guides/production.md appends. Both are read at run time.
//!
//! It has three members and a gateway in production mode, TLS on all ports, ES256 tokens, a
//! namespace per customer and room rules. It adds limits for each customer, and an API token with
//! all scopes.
//!
//! ```no_run
//! # async fn example() -> std::io::Result<()> {
//! use std::time::Duration;
//!
//! use roomcast_cluster_tests::cluster::Cluster;
//! use roomcast_cluster_tests::http;
//! use roomcast_cluster_tests::reference::{Additions, GATEWAY, Reference};
//! use serde_json::json;
//!
//! let reference = Reference::create(&Additions::default())?;
//! let spec = reference.spec().flag("--memory-limit", "256MiB");
//! let mut cluster = Cluster::start(&spec.env("TOKIO_WORKER_THREADS", "2")).await?;
//! let haproxy = reference.haproxy(&cluster).await?;
//!
//! // A client of the namespace /org-acme needs a TLS connection and a token.
//! let stream = reference.credentials().connect(haproxy.addr).await?;
//! let token = reference.token(&json!({ "sub": "ada", "org": "acme" }), Duration::from_secs(60));
//!
//! // A request to an endpoint of the cluster uses TLS and the API token.
//! let rooms = http::get(cluster.api(GATEWAY), "/v1/rooms?namespace=/org-acme").await;
//!
//! cluster.nodes[0].kill9()?;
//! cluster.restart(0).await?;
//! # Ok(())
//! # }
//! ```
//!
//! To act between the starts of the nodes, use [`Cluster::prepare`], [`Cluster::start_as`] and
//! [`Cluster::create`].
//!
//! - `checks`: the final checks of a user's client.
//! - `guide`: the files of the production guide.
//! - `presence`: a room's members, from presence diffs.
//! - `user`: a client with tokens, metadata and presence.
//! - `visitor`: short visits of users and strangers.

mod checks;
mod guide;
mod presence;
mod user;
mod visitor;

use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use serde_json::{Value, json};

use self::guide::{Guide, NAME};
pub use self::presence::MemberList;
pub use self::user::{Login, Observed, User};
pub use self::visitor::Visitor;
use crate::authority::Authority;
use crate::cluster::{Cluster, ClusterSpec, Document, temporary_folder};
use crate::credentials::Credentials;
use crate::jwt::Es256Signer;
use crate::load_balancer::{LoadBalancer, Program};

/// The number of members. They have the first indexes.
pub const MEMBERS: usize = 3;
/// The index of the gateway.
pub const GATEWAY: usize = MEMBERS;
/// The number of members and gateways.
pub const NODES: usize = MEMBERS + 1;

/// HAProxy's certificate and key.
const PUBLIC_PEM: &str = "public.pem";
/// Follows the node configuration. The metrics need a token, and one customer cannot fill a node.
const NODE_LIMITS: &str = "\napi_open = 'none'\n[engine]\npublishes_per_namespace = 500\n";
/// Per customer. With the default, a few customers would fill the disks of the tests.
const RETENTION_BYTES: &str = "64MiB";

/// What a test adds to the guide's files. Settings, flags and variables go into the
/// [`ClusterSpec`].
#[derive(Debug, Clone, Default)]
pub struct Additions {
    /// Appended to the policy. Lines before the first table belong to `["/org-{org}"]`.
    pub policy: String,
}

/// The files and keys of one deployment. Clones share them.
#[derive(Debug, Clone)]
pub struct Reference {
    guide: Arc<Guide>,
    spec: Arc<ClusterSpec>,
    signer: Arc<Es256Signer>,
    credentials: Arc<Credentials>,
}

/// The namespace of a customer, which admits tokens whose claim `org` names that customer.
#[must_use]
pub fn namespace(org: &str) -> String {
    format!("/org-{org}")
}

impl Reference {
    /// Writes the guide's files, with new keys and a new API token. Starts nothing.
    ///
    /// # Errors
    /// When `roomcast init` fails, a file lacks an expected part, or a file cannot be written.
    pub fn create(additions: &Additions) -> io::Result<Self> {
        let (folder, public) = (temporary_folder(None)?, Authority::new()?);
        let guide = Guide::init(folder.path())?;
        let (config, issued) = (folder.path().join("node.toml"), public.sign()?);
        fs::write(&config, guide.node()? + NODE_LIMITS)?;
        let pem = issued.cert.pem() + &issued.signing_key.serialize_pem();
        fs::write(folder.path().join(PUBLIC_PEM), pem)?;
        let credentials = Credentials::new(guide.read("ca.pem")? + &public.pem, folder)?;
        let (tokens, own) = (guide.read("secrets/api-tokens")?, &credentials.api_token);
        let document = Document::of(&(guide.document()? + &additions.policy))
            .setting("retention_bytes", RETENTION_BYTES)
            .file("jwt_key_file", &guide.read("secrets/jwt.pub")?)
            .file("api_token_file", &format!("{tokens}\nops all {own}\n"));
        let credentials = Arc::new(credentials);
        let spec = ClusterSpec {
            document,
            common_secret: guide.secret()?,
            credentials: Some(Arc::clone(&credentials)),
            ..ClusterSpec::new(MEMBERS).gateways(NODES - MEMBERS)
        };
        let spec = spec.flag("--config", &config.display().to_string());
        Ok(Self {
            signer: Arc::new(Es256Signer::new(&guide.read("secrets/jwt.key")?)?),
            guide: Arc::new(guide),
            spec: Arc::new(spec.production()),
            credentials,
        })
    }

    /// Three members and a gateway that use the files. A flag or setting overrides the guide's.
    #[must_use]
    pub fn spec(&self) -> ClusterSpec {
        ClusterSpec::clone(&self.spec)
    }

    /// The TLS configuration for the client ports, the API ports and HAProxy, and the API token.
    #[must_use]
    pub fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    /// Signs a client token. Adds `aud`, `iat` and `exp`, unless `claims` has them. The policy
    /// needs `sub` and `org`.
    ///
    /// # Panics
    /// When `claims` is not an object.
    #[must_use]
    pub fn token(&self, claims: &Value, lifetime: Duration) -> String {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (issued, expires) = (now.as_secs(), (now + lifetime).as_secs());
        let mut all = json!({ "aud": NAME, "iat": issued, "exp": expires });
        for (name, value) in claims.as_object().expect("claims are an object") {
            all[name] = value.clone();
        }
        self.signer.sign(&all)
    }

    /// Starts HAProxy in front of the first four nodes of a cluster, and waits until it listens.
    ///
    /// # Errors
    /// When HAProxy is not installed, or does not start.
    pub async fn haproxy(&self, cluster: &Cluster) -> io::Result<LoadBalancer> {
        let nodes = &cluster.clients()[..NODES];
        let public = self.credentials.folder().join(PUBLIC_PEM);
        let configuration = |front| self.guide.haproxy(front, nodes, &public);
        LoadBalancer::start_with(Program::Haproxy, configuration).await
    }
}
