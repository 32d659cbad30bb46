//! A cluster that has been secured stays secured, and `config check` says what a restart would break.

use std::path::Path;

use serde_json::Value;

use super::{basic, words};
use crate::cluster::growing::reserve_pair;
use crate::commands::refusal;
use crate::console::access::{secret_file, PASSWORD};
use crate::support::http::request_with;
use crate::support::{chronik, eventually, output, ports, Broker};

fn sasl(port: u16, password: &Path) -> String {
    format!(
        "--shards 1 --listeners SASL_PLAINTEXT://127.0.0.1:{port} --initial-password-file {}",
        password.display()
    )
}

/// The exit code and the warnings or errors.
fn check(broker: &Broker, flags: &str) -> (i32, String) {
    let line =
        format!("config check --this-host --data-dir {} {flags}", broker.data_dir().display());
    let ended = output(chronik().args(words(line.trim_end())));
    (ended.status.code().unwrap(), String::from_utf8(ended.stderr).unwrap())
}

#[test]
fn a_secured_node_starts_without_its_settings_only_on_purpose() {
    for (acls, lack) in [("true", "secured with ACLs"), ("false", "authenticates its clients")] {
        let password = secret_file();
        let secured = format!("{} --acls-enabled {acls}", sasl(reserve_pair(), password.path()));
        let mut broker = Broker::start_with(&words(&secured));
        eventually("the check refuses it", || check(&broker, "").1.contains(lack));
        assert_eq!([check(&broker, "").0, check(&broker, "--lower-security").0], [2, 0]);
        broker.kill();
        // The refused start must not make the node a member of a cluster.
        for flags in ["--bootstrap", "--acls-enabled true"] {
            broker.set_arguments(&words(&format!("--shards 1 {flags}")));
            assert_eq!(broker.try_restart().and_then(|it| it.code()), Some(2));
        }
        // The metadata suffices.
        std::fs::remove_file(broker.data_dir().join("security")).unwrap();
        assert_eq!(broker.try_restart().and_then(|it| it.code()), Some(2));
        broker.wait_for_line(lack);
        broker.restart_with(&words("--shards 1 --lower-security"));
        broker.wait_for_line("origin=\"start lower_security\"");
        broker.kill();
        broker.restart_with(&words("--shards 1"));
    }
}

#[test]
fn users_that_were_created_in_preparation_lock_nobody_out() {
    let (password, [open, closed]) = (secret_file(), [(); 2].map(|()| ports::reserve()));
    let plain = format!("--shards 1 --listeners PLAINTEXT://127.0.0.1:{open}");
    let both = format!(
        "{plain},SASL_PLAINTEXT://127.0.0.1:{closed} --initial-password-file {}",
        password.path().display()
    );
    let exempt = format!("{both} --super-users User:admin;User:ANONYMOUS");
    let mut broker = Broker::start_with(&words(&plain));
    eventually("it is recorded", || broker.data_dir().join("security").exists());
    assert!(check(&broker, &both).1.contains("add User:ANONYMOUS to super_users"));
    assert!(check(&broker, &sasl(closed, password.path()))
        .1
        .contains(&format!("anonymous clients on port {open}")));
    assert!(!check(&broker, &exempt).1.contains("anonymous"));
    broker.kill();
    broker.restart_with(&words(&exempt));
    let line = format!(
        "acl create --principal ANONYMOUS --deny --operation read --topic t -b {}",
        broker.address()
    );
    let said = String::from_utf8(output(chronik().args(words(&line))).stderr).unwrap();
    assert!(said.contains("no ACL restricts anonymous clients"), "{said}");
    broker.kill();
    broker.restart_with(&words(&plain));
}

#[test]
fn a_node_without_acls_does_not_join() {
    let (password, [first, second], admin) =
        (secret_file(), [(); 2].map(|()| reserve_pair()), ports::reserve());
    let member = "--advertised-addr 127.0.0.1 --raft-trusted-network true";
    let secured =
        |port| format!("{} {member} --super-users User:admin", sasl(port, password.path()));
    let initial_member = format!("{} --bootstrap --admin-port {admin}", secured(first));
    let seed = Broker::start_with(&words(&initial_member));
    eventually("it is remembered", || {
        let body = request_with(admin, "GET", "/security/profile", &basic("admin", PASSWORD)).body;
        serde_json::from_str::<Value>(&body).unwrap()["protection"] == "acls"
    });
    let join = format!("--node-id 2 --join 127.0.0.1:{}", first + 1);
    let plain = format!("{join} {member} --shards 1 --kafka-port {second} --lower-security");
    let mut joiner = Broker::begin_in(&std::env::temp_dir(), &words(&plain));
    joiner.wait_for_line("does not admit this node: the cluster is secured with ACLs");
    joiner.kill();
    joiner.set_arguments(&words(&format!("{join} {}", secured(second))));
    assert_eq!(joiner.try_restart(), None);

    let moved = initial_member.replace(&first.to_string(), &ports::reserve().to_string());
    assert!(check(&seed, &moved).1.contains(&format!("set raft.port = {}", first + 1)));
    assert!(!check(&seed, &format!("{moved} --raft-port {}", first + 1)).1.contains("would move"));
}

#[test]
fn a_backup_with_acls_is_restored_onto_an_open_node_only_on_purpose() {
    let bucket = tempfile::tempdir().unwrap();
    let flags = format!(
        "--shards 1 --object-store-path {} --object-store-interval-ms 100",
        bucket.path().display()
    );
    let run = |broker: &Broker, line: &str| {
        output(chronik().args(words(line)).args(["-b", &broker.address()]))
    };
    let mut old = Broker::start_with(&words(&format!(
        "{flags} --acls-enabled true --super-users User:ANONYMOUS"
    )));
    for line in
        ["topic create wages", "acl create --principal alice --operation read --topic wages"]
    {
        assert!(run(&old, line).status.success(), "{line}");
    }
    eventually("there is a point", || {
        let status = request_with(old.port(), "GET", "/backup/status", "").body;
        !serde_json::from_str::<Value>(&status).unwrap_or_default()["consistent"].is_null()
    });
    old.terminate();
    let new = Broker::start_with(&words(&flags));
    let (_, said) = refusal(run(&new, "backup restore --take-over"));
    assert!(said.contains("with ACLs") && said.contains("--lower-security"), "{said}");
    assert!(run(&new, "backup restore --take-over --lower-security").status.success());
}
