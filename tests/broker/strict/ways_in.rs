//! Authentication protects the HTTP ports under the default profile too.

use std::process::Command;

use super::nodes::certs;
use super::{basic, words, Strict};
use crate::console::access::{secret_file, PASSWORD};
use crate::support::http::request_with;
use crate::support::{output, ports, Broker};

#[test]
fn only_the_metrics_port_shows_names_to_unauthenticated_clients() {
    let node = Strict::with_profile("default", "--log-filter info");
    for path in ["/metrics/topics", "/cluster/status", "/cluster/clients", "/cluster/usage"] {
        let proofs = [String::new(), basic("counsel", PASSWORD), basic("reader", PASSWORD)];
        assert_eq!(
            proofs.map(|it| request_with(node.admin, "GET", path, &it).status),
            [401, 403, 200],
            "{path}"
        );
    }
    assert_eq!(request_with(node.admin, "GET", "/health/ready", "").status, 200);
    assert!(request_with(node.metrics, "GET", "/metrics/topics", "").body.contains("takeover"));

    let node = Strict::with_profile("default", "--http-anonymous-reads true");
    assert_eq!(request_with(node.admin, "GET", "/cluster/status", "").status, 200);
    assert_eq!(request_with(node.admin, "POST", "/admin/rebalance", "").status, 401);
}

#[test]
fn a_plaintext_listener_shows_the_status_if_its_clients_may_describe_the_cluster() {
    for (super_users, expected) in [("User:admin", 401), ("User:ANONYMOUS", 200)] {
        let [open, closed] = [(); 2].map(|()| ports::reserve());
        let _broker = Broker::start_with(&words(&format!(
            "--listeners PLAINTEXT://127.0.0.1:{open},SASL_PLAINTEXT://127.0.0.1:{closed} --super-users {super_users}"
        )));
        let statuses = ["/metrics", "/health", "/cluster/status"]
            .map(|it| request_with(open, "GET", it, "").status);
        assert_eq!(statuses, [200, 200, expected]);
    }
}

#[test]
fn a_password_needs_the_certificate_that_the_listeners_require() {
    let (directory, password) = (tempfile::tempdir().unwrap(), secret_file());
    certs(directory.path(), "--client alice");
    let (at, [kafka, admin]) = (directory.path().join("certs"), [(); 2].map(|()| ports::reserve()));
    let file = directory.path().join("chronik.toml");
    std::fs::write(&file, "listener.name.sasl_ssl.ssl_client_auth = \"required\"").unwrap();
    let flags = format!(
        "--config {} --listeners SASL_SSL://127.0.0.1:{kafka} --admin-port {admin} --super-users User:admin \
         --initial-password-file {} --ssl-keystore-location {at}/server.pem --ssl-truststore-location {at}/ca.pem \
         --admin-ssl-keystore-location {at}/server.pem --admin-ssl-truststore-location {at}/ca.pem",
        file.display(), password.path().display(), at = at.display()
    );
    let status = |path: &str, more: &str| {
        let line = format!("--noproxy * -so /dev/null -w %{{http_code}} --cacert ca.pem {more} https://localhost:{admin}{path}");
        String::from_utf8(output(Command::new("curl").args(words(&line)).current_dir(&at)).stdout)
            .unwrap()
    };
    let (user, certificate) = (format!("-u admin:{PASSWORD}"), "--cert client-alice.pem");
    let mut broker = Broker::start_with(&words(&flags));
    for path in ["/api/v1/topics", "/cluster/status"] {
        assert_eq!(
            [status(path, &user), status(path, &format!("{user} {certificate}"))],
            ["401", "200"],
            "{path}"
        );
    }
    let login = format!(r#"-c jar -d {{"user":"admin","password":"{PASSWORD}"}}"#);
    assert_eq!(status("/api/v1/session", &login), "401");
    assert_eq!(status("/api/v1/session", &format!("{login} {certificate}")), "200");
    assert_eq!(status("/api/v1/topics", "-b jar"), "401");
    broker.kill();
    broker.restart_with(&words(&format!("{flags} --http-password-alone true")));
    assert_eq!(status("/api/v1/topics", &user), "200");
}
