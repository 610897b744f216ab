//! Tests incomplete and mismatched certificate settings, and the cluster secret.

use roomcast_platform::tls::testing::{Authority, port_files};

use super::*;

#[test]
fn an_incomplete_set_of_tls_files_is_rejected_with_the_missing_setting() {
    let directory = tempfile::tempdir().unwrap();
    let files = port_files(directory.path(), &Authority::new());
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
    ] {
        let flags: Vec<_> = flags.iter().map(|(k, v)| (*k, v.as_str())).collect();
        let message = only_error(&flags, &[], "");
        assert!(message.starts_with(words), "{message}");
    }
}

#[test]
fn the_secret_is_a_list_in_the_file_or_a_variable_and_is_never_shown() {
    let (old, new) = ("01234567".repeat(4), "89abcdef".repeat(4));
    let both = format!("{new},{old}");
    let in_file = check(&with(&[]), &[], &format!("secret = [{new:?}, {old:?}]")).unwrap();
    let in_variable = check(&with(&[]), &[("ROOMCAST_SECRET", &both)], "").unwrap();
    assert_eq!(in_file.tls.secret, both.parse().ok());
    assert_eq!(in_variable.tls.secret, in_file.tls.secret);
    let sources = Sources::collect(&[], &|_| Some(both.clone().into()));
    let error = only_error(&[], &[("ROOMCAST_SECRET", &format!("{new},short"))], "");
    let shown = format!("{in_file:?} {:?} {error}", sources.get("secret"));
    assert!(!shown.contains(&new) && !shown.contains("short"), "{shown}");
}
