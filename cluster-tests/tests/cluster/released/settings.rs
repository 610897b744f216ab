//! Tests that every flag, variable and file key in a released `--help` still accepts the value
//! shown there, and that every released command still has its flags.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use roomcast::cli;
use roomcast::config::keys::{FILE_KEY, Key};
use roomcast::config::{CLIENT_BUNDLE_FILES, ConfigErrors, DevConfig, ServeConfig, Sources};
use roomcast_cluster_tests::authority::Authority;

use super::{RELEASES, expect_kept, released_text};

/// Values for keys whose default is empty or described in prose. `FILES` stands for a folder.
const VALUES: &[(&str, &str)] = &[
    ("node-id", "1"),
    ("data-dir", "FILES/data"),
    ("initial-cluster", "1=127.0.0.1:5001,2=127.0.0.1:5002"),
    ("advertise-peer", "node-1.internal:5001"),
    ("zone", "eu-west-1a"),
    ("api-token-file", "FILES/tokens"),
    ("page-dir", "FILES"),
    (
        "webhooks",
        "/orders=http://127.0.0.1:8080/hook,/shop-*=http://127.0.0.1:8081/",
    ),
    ("webhook-secret-file", "FILES/secrets"),
    ("backend-policies", "/chat=wait,/game-*=refuse,/lab=builtin"),
    ("retention-by-namespace", "/chat*=5m,/audit=7d/7d"),
    ("max-payload", "2MiB"),
    ("cors-origins", "https://example.com,https://example.org"),
    ("cors-max-age", "10m"),
    ("cookie", "io"),
    ("client-bundle-dir", "FILES"),
    ("http-compression", "off"),
    ("mode", "development"),
    ("seeds", "127.0.0.1:5000,127.0.0.1:5002"),
    ("bootstrap-expect", "2"),
    ("jwt-issuers", "https://login.example.com/"),
    ("jwt-audience", "rooms.example.com"),
    ("jwt-secret-file", "FILES/tokens"),
    (
        "jwt-key-file",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../node/testdata/jwt/set.json"),
    ),
    ("jwt-cookie", "token"),
    ("policy-file", "FILES/policy.toml"),
    ("client-tls-cert-file", "FILES/tls.crt"),
    ("client-tls-key-file", "FILES/tls.key"),
    ("api-tls-cert-file", "FILES/tls.crt"),
    ("api-tls-key-file", "FILES/tls.key"),
    ("peer-tls-cert-file", "FILES/tls.crt"),
    ("peer-tls-key-file", "FILES/tls.key"),
    ("peer-tls-ca-file", "FILES/ca.crt"),
    ("peer-tls", "required"),
    ("trusted-proxies", "10.0.0.0/8"),
    ("trace-endpoint", "http://127.0.0.1:4318"),
    ("admin-ui", "/admin"),
    ("rooms-per-namespace", "1000000"),
    ("memory-limit", "512MiB"),
    ("feature-level-max", "8"),
    ("jwt-jwks-urls", "https://login.example.com/keys"),
    ("outgoing-ca-file", "FILES/ca.crt"),
    ("retention-by-room", "/#gauge:*=last:1,/#inbox:*=7d"),
];
/// Flags that are valid only together; the first group that has a flag applies to it.
const TOGETHER: [&[&str]; 8] = [
    &["seeds", "bootstrap-expect"],
    &["jwt-issuers", "jwt-audience"],
    &["jwt-secret-file", "jwt-cookie"],
    &["jwt-secret-file", "jwt-identity-claim"],
    &["jwt-jwks-urls", "jwt-issuers", "jwt-audience"],
    &["client-tls-cert-file", "client-tls-key-file"],
    &["api-tls-cert-file", "api-tls-key-file"],
    &[
        "peer-tls-cert-file",
        "peer-tls-key-file",
        "peer-tls-ca-file",
        "peer-tls",
    ],
];
/// Flags that `seeds` replaces.
const WITHOUT_SEEDS: [&str; 2] = ["node-id", "initial-cluster"];

/// What one entry of `--help` promises.
#[derive(Debug, Default)]
struct Promise {
    flag: String,
    default: Option<String>,
    variable: String,
    file_key: String,
}

fn promises(help: &str) -> Vec<Promise> {
    let mut promises: Vec<Promise> = Vec::new();
    for line in help.lines() {
        if let Some(rest) = line.trim_start().strip_prefix("--") {
            let flag = rest.split(' ').next().unwrap().to_owned();
            promises.push(Promise {
                flag,
                ..Promise::default()
            });
        }
        let note = |name: &str| {
            let (_, rest) = line.split_once(&format!("[{name}: "))?;
            Some(rest.split(']').next().unwrap().to_owned())
        };
        let Some(promise) = promises.last_mut() else {
            continue;
        };
        let default = note("default").map(|text| text.replace(", or off in development", ""));
        promise.default = default.or(promise.default.take());
        promise.variable = note("env").unwrap_or(std::mem::take(&mut promise.variable));
        promise.file_key = note("file").unwrap_or(std::mem::take(&mut promise.file_key));
    }
    promises
}

/// The `--help` of each command of a release, by the command's name.
fn helps(release: &str) -> BTreeMap<String, String> {
    let text = released_text(release, "help.txt");
    let sections = text.split("### roomcast ").skip(1);
    let sections = sections.map(|section| section.split_once('\n').unwrap());
    sections
        .map(|(name, help)| (name.to_owned(), help.to_owned()))
        .collect()
}

/// Where a value is given.
#[derive(Debug, Clone, Copy)]
enum Place {
    Flag,
    Variable,
    File,
}

/// One command with its `--help`, and the folder of the files that its values name.
struct Command<'a> {
    name: &'static str,
    /// The flags that every start requires.
    needed: &'a [&'static str],
    files: &'a Path,
}

impl Command<'_> {
    fn value(&self, promise: &Promise) -> String {
        let own = VALUES.iter().find(|(flag, _)| *flag == promise.flag);
        let own = own.map(|(_, value)| (*value).to_owned());
        let value = own.or(promise.default.clone());
        let value = value.unwrap_or_else(|| panic!("{}: no value to try", promise.flag));
        value.replace("FILES", self.files.to_str().unwrap())
    }

    /// Passes `value` by `place`, and the settings that it requires as flags.
    fn check(&self, promise: &Promise, place: Place, value: &str) -> Result<String, ConfigErrors> {
        let mut line = vec!["roomcast".to_owned(), self.name.to_owned()];
        let together = TOGETHER
            .into_iter()
            .find(|group| group.contains(&promise.flag.as_str()));
        let together = together.unwrap_or_default();
        let is_replaced = |flag: &&str| together.contains(&"seeds") && WITHOUT_SEEDS.contains(flag);
        let needed = self.needed.iter().chain(together).copied();
        for flag in needed.filter(|flag| *flag != promise.flag && !is_replaced(flag)) {
            let needed = Promise {
                flag: flag.to_owned(),
                ..Promise::default()
            };
            line.push(format!("--{flag}={}", self.value(&needed)));
        }
        let mut variables = BTreeMap::new();
        match place {
            Place::Flag => line.extend([format!("--{}", promise.flag), value.to_owned()]),
            Place::Variable => drop(variables.insert(promise.variable.clone(), value.to_owned())),
            Place::File => {
                let path = self.files.join("roomcast.toml");
                std::fs::write(&path, format!("{} = {value:?}\n", promise.file_key)).unwrap();
                line.push(format!("--{}={}", FILE_KEY.flag, path.display()));
            }
        }
        let matches = cli::command().try_get_matches_from(&line);
        let matches = matches.unwrap_or_else(|error| panic!("{line:?}: {error}"));
        let (_, matches) = matches.subcommand().unwrap();
        let flags = matches.ids().filter_map(|id| {
            let key = Key::find(id.as_str()).unwrap_or(&FILE_KEY);
            let text = matches.try_get_one::<String>(id.as_str()).ok().flatten()?;
            Some((key.flag, text.clone()))
        });
        let flags: Vec<_> = flags.collect();
        let sources = Sources::collect(&flags, &|name| variables.get(name).map(OsString::from));
        match self.name {
            "dev" => DevConfig::check(sources).map(|config| format!("{config:?}")),
            _ => ServeConfig::check(sources).map(|config| format!("{config:?}")),
        }
    }

    /// Lists the ways in which the current build breaks a promise.
    fn broken(&self, promise: &Promise) -> Vec<String> {
        let mut broken = Vec::new();
        let value = self.value(promise);
        let by_flag = self.check(promise, Place::Flag, &value);
        for place in [Place::Flag, Place::Variable, Place::File] {
            let at = format!("{} {} by {place:?}", self.name, promise.flag);
            match self.check(promise, place, &value) {
                Ok(config) if Ok(&config) == by_flag.as_ref() => {}
                Ok(_) => broken.push(format!("{at}: {value} means something else than by flag")),
                Err(errors) => broken.push(format!("{at}: {errors}")),
            }
        }
        broken
    }
}

/// Creates a folder with all files that the values name.
fn files() -> tempfile::TempDir {
    let files = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(files.path().join(name), text).unwrap();
    write("tokens", "0123456789abcdef0123456789abcdef\n");
    write(
        "secrets",
        "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n",
    );
    write("policy.toml", "[\"/\"]\n\"lobby\" = \"join\"\n");
    let authority = Authority::new().unwrap();
    let signed = authority.sign().unwrap();
    write("ca.crt", &authority.pem);
    write("tls.crt", &signed.cert.pem());
    write("tls.key", &signed.signing_key.serialize_pem());
    CLIENT_BUNDLE_FILES.iter().for_each(|name| write(name, ""));
    files
}

#[test]
fn every_released_flag_variable_and_file_key_is_still_accepted() {
    let files = files();
    let commands = [
        (
            "serve",
            55,
            &["node-id", "data-dir", "initial-cluster", "mode"][..],
        ),
        ("dev", 30, &[]),
    ];
    let mut broken = Vec::new();
    for (name, count, needed) in commands {
        for release in RELEASES {
            let mut promises = promises(&helps(release)[name]);
            promises.retain(|promise| !promise.file_key.is_empty());
            assert!(promises.len() > count, "{name}: {} keys", promises.len());
            let command = Command {
                name,
                needed,
                files: files.path(),
            };
            broken.extend(promises.iter().flat_map(|promise| command.broken(promise)));
        }
    }
    expect_kept("settings", &broken);
}

#[test]
fn every_released_command_still_has_its_flags_and_variables() {
    let mut missing = Vec::new();
    for (name, help) in RELEASES.into_iter().flat_map(helps) {
        let line = ["roomcast"].into_iter().chain(name.split(' '));
        let today = cli::command().try_get_matches_from(line.chain(["--help"]));
        let today = today.unwrap_err().to_string();
        if !today.contains(&format!("Usage: roomcast {name}")) {
            missing.push(name.clone());
        }
        let today = promises(&today);
        for old in promises(&help) {
            let is_kept = today.iter().any(|new| {
                new.flag == old.flag && (old.variable.is_empty() || new.variable == old.variable)
            });
            if !is_kept {
                missing.push(format!("{name} --{}", old.flag));
            }
        }
    }
    expect_kept("commands", &missing);
}
