//! Tests incomplete and mismatched certificate settings.

use roomcast_platform::tls::testing::{Authority, member};

use super::*;

#[test]
fn an_incomplete_set_of_tls_files_is_rejected_with_the_missing_setting() {
    let directory = tempfile::tempdir().unwrap();
    let files = member(directory.path(), &Authority::new());
    let [certificate, key, ca] = [&files.own.certificate, &files.own.key, &files.ca]
        .map(|path| path.to_str().unwrap().to_owned());
    for (flags, words) in [
        (
            vec![("client-tls-cert-file", &certificate)],
            "client_tls_cert_file (flag --client-tls-cert-file) requires client-tls-key-file; \
             expected",
        ),
        (
            vec![("api-tls-key-file", &key)],
            "api_tls_key_file (flag --api-tls-key-file) requires api-tls-cert-file; expected",
        ),
        (
            vec![("api-tls-cert-file", &ca), ("api-tls-key-file", &key)],
            "api_tls_cert_file (flag --api-tls-cert-file) does not match the private key",
        ),
        (
            vec![
                ("peer-tls-cert-file", &certificate),
                ("peer-tls-key-file", &key),
            ],
            "peer_tls_cert_file (flag --peer-tls-cert-file) requires peer-tls-ca-file; expected",
        ),
        (
            vec![("peer-tls-ca-file", &ca)],
            "peer_tls_ca_file (flag --peer-tls-ca-file) requires peer-tls-cert-file and \
             peer-tls-key",
        ),
    ] {
        let flags: Vec<_> = flags.iter().map(|(k, v)| (*k, v.as_str())).collect();
        let message = only_error(&flags, &[], "");
        assert!(message.starts_with(words), "{message}");
    }
    let all = [
        ("peer-tls-cert-file", certificate.as_str()),
        ("peer-tls-key-file", &key),
        ("peer-tls-ca-file", &ca),
        ("peer-tls", "optional"),
    ];
    let tls = check(&with(&all), &[], "").unwrap().tls;
    assert_eq!((tls.members, tls.client_port), (Some(files), None));
    assert!(tls.members_may_be_plain);
}
