use super::*;

fn config(flags: &[(&'static str, &str)]) -> ServeConfig {
    let needed = [
        ("node-id", "1"),
        ("data-dir", "data"),
        ("initial-cluster", "1=10.0.0.1:5001"),
    ];
    ServeConfig::from_settings([&needed, flags].concat()).unwrap()
}

fn text(config: &ServeConfig) -> String {
    let permissions = config.policy_file.as_deref().map(Permissions::read);
    let permissions = permissions.transpose().unwrap().unwrap_or_default();
    let ports = ports(config, &permissions).map(|access| {
        let PortAccess {
            port,
            address,
            tls,
            open_to,
        } = access;
        format!("{port} {address}, TLS {tls}: {open_to}\n")
    });
    ports.concat()
}

#[test]
fn the_report_lists_the_access_rules_of_each_port() {
    let mut production = config(&[("cors-origins", "https://app.example")]);
    assert_eq!(
        text(&production),
        "\
client 127.0.0.1:3000, TLS no: in all other namespaces: clients that this application admits; \
pages of the origins in cors-origins
API 127.0.0.1:4000, TLS no: without api-token-file: no application requests; status and \
commands on loopback
peer 127.0.0.1:5000, TLS yes: no other node, because no secret is set
"
    );
    let tokens = "ops all 0123456789abcdef\nbilling publish 0123456789abcdef0\n";
    production.api.tokens = Some(ApiTokens::parse(tokens).unwrap());
    let said = text(&production);
    for words in [
        "in all other namespaces: clients that a backend or this application admits;",
        "tokens: 1 with all scopes, 1 with limited scopes; without a token: metrics, openapi\n",
    ] {
        assert!(said.contains(words), "{said}");
    }
    production.api.open = ApiOpen::NONE;
    let said = text(&production);
    assert!(said.contains("without a token: nothing\n"), "{said}");
}

#[test]
fn the_report_lists_the_clients_that_the_policy_file_admits() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let policy = file("policy.toml", "[\"/\"]\n[\"/\".guests]\n[\"/staff-*\"]\n");
    let secret = file("secret", &"s".repeat(32));
    let said = text(&config(&[
        ("policy-file", &policy),
        ("jwt-secret-file", &secret),
        ("jwt-audience", "a"),
        ("backend-policies", "/lobby=builtin"),
    ]));
    let words = "tokens are checked; in /staff-*: clients with a token, subject to the policy \
                 file; in /: clients with a token and guests, subject to the policy file; in all \
                 other namespaces:";
    assert!(said.contains(words), "{said}");
}
