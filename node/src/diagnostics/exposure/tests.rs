use super::*;

fn text(settings: &[(&str, &str)], document: &str, files: &[(&str, &str)]) -> String {
    let needed = [
        ("node-id", "1"),
        ("data-dir", "data"),
        ("initial-cluster", "1=10.0.0.1:5001"),
    ];
    let config = ServeConfig::from_settings([&needed, settings].concat()).unwrap();
    let document = Document::of(Mode::Production, document, files);
    let ports = ports(&config, &document).map(|access| {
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
    assert_eq!(
        text(&[], "cors_origins = ['https://app.example']", &[]),
        "\
client 127.0.0.1:3000, TLS no: in all other namespaces: clients that this application admits; \
pages of the origins in cors_origins
API 127.0.0.1:4000, TLS no: without api_token_file: no application requests; status and \
commands on loopback
peer 127.0.0.1:5000, TLS yes: no other node, because no secret is set
"
    );
    let document = "api_token_file = 'tokens'\nbackends = { '/shop' = 'ops' }";
    let tokens = "ops all 0123456789abcdef\nbilling publish 0123456789abcdef0\n";
    let files = [("tokens", tokens)];
    let said = text(&[], document, &files);
    for words in [
        "in /shop: clients that a backend admits;",
        "tokens: 1 with all scopes, 1 with limited scopes; without a token: metrics, openapi\n",
    ] {
        assert!(said.contains(words), "{said}");
    }
    let said = text(&[("api-open", "none")], document, &files);
    assert!(said.contains("without a token: nothing\n"), "{said}");
}

#[test]
fn the_report_lists_the_clients_that_the_policy_admits() {
    let document = "jwt_secret_file = 'secret'\njwt_audience = 'a'\n\
                    ['/']\n['/'.guests]\n['/staff-*']\n";
    let said = text(&[], document, &[("secret", &"s".repeat(32))]);
    let words = "tokens are checked; in /staff-*: clients with a token, subject to the policy; in \
                 /: clients with a token and guests, subject to the policy; in all other \
                 namespaces:";
    assert!(said.contains(words), "{said}");
}
