//! The reference deployment: the configuration that docs/guides/production.md recommends, read from
//! that page at run time.
//!
//! It has three members and a gateway in production mode, TLS on all ports, RS256 tokens, a
//! namespace per customer and room rules. Only addresses and paths differ from the page.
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
//! To act between the starts of the nodes, use [`Cluster::prepare`] and [`Cluster::start_as`].
//!
//! - `checks`: the final checks of a user's client.
//! - `page`: the files of the production guide.
//! - `presence`: a room's members, from presence diffs.
//! - `user`: a client with tokens, metadata and presence.
//! - `visitor`: short visits of users and strangers.

mod checks;
mod page;
mod presence;
mod user;
mod visitor;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use self::page::Page;
pub use self::presence::MemberList;
pub use self::user::{Login, Observed, User};
pub use self::visitor::Visitor;
use crate::authority::Authority;
use crate::cluster::{Cluster, ClusterSpec, temporary_folder};
use crate::credentials::Credentials;
use crate::jwt::RsaSigner;
use crate::load_balancer::{LoadBalancer, Program};

/// The number of members. They have the first indexes.
pub const MEMBERS: usize = 3;
/// The index of the gateway.
pub const GATEWAY: usize = MEMBERS;
/// The number of members and gateways.
pub const NODES: usize = MEMBERS + 1;

/// What a test adds to the page's files. Flags and variables go into the [`ClusterSpec`].
#[derive(Debug, Clone, Default)]
pub struct Additions {
    /// Appended to the policy file. Lines before the first table belong to `["/org-{org}"]`.
    pub policy: String,
    /// Further lines of `[cluster.retention_by_room]`. The flag would replace the page's rules.
    pub room_rules: String,
}

/// The files and keys of one deployment. Clones share them.
#[derive(Debug, Clone)]
pub struct Reference {
    page: Arc<Page>,
    signer: Arc<RsaSigner>,
    credentials: Arc<Credentials>,
}

/// The namespace of a customer, which admits tokens whose claim `org` names that customer.
#[must_use]
pub fn namespace(org: &str) -> String {
    format!("/org-{org}")
}

impl Reference {
    /// Writes the page's files, with new certificates and a new API token. Starts nothing.
    ///
    /// # Errors
    /// When the page lacks a file, or a file cannot be written.
    pub fn create(additions: &Additions) -> io::Result<Self> {
        let (page, signer) = (Page::read()?, RsaSigner::load()?);
        let service = Authority::new()?;
        let credentials = Credentials::new(&service, temporary_folder(None)?)?;
        let folder = credentials.folder();
        for (name, text) in [
            ("node.toml", page.member(&additions.room_rules)?),
            ("gateway.toml", page.gateway(&additions.room_rules)?),
            ("policy.toml", page.policy(&additions.policy)),
            ("jwt.pub", signer.public_pem.clone()),
            ("api-tokens", format!("ops all {}\n", credentials.api_token)),
        ] {
            fs::write(folder.join(name), text)?;
        }
        issue(&service, &folder.join("service"))?;
        Ok(Self {
            page: Arc::new(page),
            signer: Arc::new(signer),
            credentials: Arc::new(credentials),
        })
    }

    /// Three members and a gateway that use the files. A flag overrides the page's setting.
    #[must_use]
    pub fn spec(&self) -> ClusterSpec {
        let config = |name: &str| {
            let file = self.credentials.folder().join(name);
            vec!["--config".to_owned(), file.display().to_string()]
        };
        ClusterSpec {
            flags: Vec::new(),
            member_flags: config("node.toml"),
            gateway_flags: config("gateway.toml"),
            credentials: Some(Arc::clone(&self.credentials)),
            ..ClusterSpec::new(MEMBERS).gateways(NODES - MEMBERS)
        }
    }

    /// The TLS configuration for the client ports, the API ports and HAProxy, and the API token.
    #[must_use]
    pub fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    /// Signs a client token. Adds `aud`, `iat` and `exp`, unless `claims` has them. The policy
    /// needs `sub` and `org`. A signature takes about a millisecond of CPU time.
    ///
    /// # Panics
    /// When `claims` is not an object.
    #[must_use]
    pub fn token(&self, claims: &Value, lifetime: Duration) -> String {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (issued, expires) = (now.as_secs(), (now + lifetime).as_secs());
        let mut all = json!({ "aud": self.page.audience, "iat": issued, "exp": expires });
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
        let configuration = |front| self.page.haproxy(front, nodes, &self.credentials);
        LoadBalancer::start_with(Program::Haproxy, configuration).await
    }
}

/// Writes a certificate for all nodes as `.crt`, its key as `.key`, and both as `.pem`.
fn issue(authority: &Authority, stem: &Path) -> io::Result<()> {
    let names = (1..=NODES).map(|number| format!("node{number}.acme.example"));
    let issued = authority.sign_for(names)?;
    let (certificate, key) = (issued.cert.pem(), issued.signing_key.serialize_pem());
    fs::write(stem.with_extension("pem"), format!("{certificate}{key}"))?;
    fs::write(stem.with_extension("crt"), certificate)?;
    fs::write(stem.with_extension("key"), key)?;
    fs::set_permissions(stem.with_extension("key"), Permissions::from_mode(0o600))
}
