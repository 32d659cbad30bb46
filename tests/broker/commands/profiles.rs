//! Saved connections, and which cluster a command goes to.

use std::process::Command;

use serde_json::json;

use super::{on_both, printed, refusal, Subject};
use crate::support::{chronik, output, ports};

/// A command of a user whose home is the directory of the subject.
fn at_home(subject: &Subject, line: &str) -> Command {
    let mut command = chronik();
    command
        .args(line.split(' '))
        .env("HOME", subject.directory.path())
        .env_remove("XDG_CONFIG_HOME");
    command
}

#[test]
fn a_profile_has_the_brokers_and_the_credentials() {
    on_both(|subject| {
        let run = |line: &str| printed(output(&mut at_home(subject, line)));
        let refused = |line: &str| refusal(output(&mut at_home(subject, line)));
        let brokers = format!("localhost:{}", subject.broker.port());
        let file =
            subject.properties.as_ref().map_or("", |_| " --command-config ~/admin.properties");
        run(&format!("profile create prod -b PLAINTEXT://{brokers}{file}"));
        run("topic create orders --profile prod");
        assert!(refused("profile create prod -b a:1").1.contains("--replace"));
        assert_eq!(refused("profile create ../prod -b a:1").0, 2);
        assert_eq!(refused("topic list --profile test").0, 2);

        run("profile use prod");
        assert_eq!(run("topic list"), "orders\n");
        let listed: serde_json::Value =
            serde_json::from_str(&run("profile list --output json")).unwrap();
        let saved = json!({
            "name": "prod", "bootstrap_servers": brokers, "command_config": subject.properties, "admin_token_file": null
        });
        assert_eq!(listed, json!({"current": "prod", "profiles": [saved]}));
        // The credentials of the current profile go to no broker that is named otherwise.
        let named = output(&mut at_home(subject, &format!("topic list -b {brokers}")));
        assert_eq!(named.status.success(), subject.properties.is_none());

        run("profile delete prod");
        assert_eq!(run("profile list --output json"), "{\"current\":null,\"profiles\":[]}\n");
    });
}

#[test]
fn the_strongest_source_names_the_brokers() {
    let subject = Subject::open(&[]);
    let closed = format!("127.0.0.1:{}", ports::reserve());
    let open = subject.broker.address();
    subject.file("open", format!("bootstrap.servers={open}").as_bytes());
    subject.file("closed", format!("bootstrap.servers: {closed}").as_bytes());
    let reaches = |flags: &str, variable: &str| {
        let mut command = at_home(&subject, &format!("topic list{flags}"));
        let ended = output(
            command
                .envs(Some(("CHRONIK_BOOTSTRAP_SERVER", variable)).filter(|it| !it.1.is_empty())),
        );
        assert!(ended.status.success() || String::from_utf8_lossy(&ended.stderr).contains(&closed));
        ended.status.success()
    };
    printed(output(&mut at_home(
        &subject,
        "profile create closed --command-config ~/closed --use",
    )));
    assert!(!reaches("", ""));
    for variable in ["CHRONIK_BOOTSTRAP_SERVER", "CHRONIK_PROFILE"] {
        assert!(refusal(output(at_home(&subject, "topic list").env(variable, "")))
            .1
            .contains("set, but empty"));
    }
    for unclear in ["", "boostrap.servers=a:1", "a.b=1\nKAFKA_BOOTSTRAP_SERVERS=a:1"] {
        subject.file("unclear", unclear.as_bytes());
        assert_eq!(
            refusal(output(&mut at_home(&subject, "topic list --command-config ~/unclear"))).0,
            2
        );
        assert!(reaches(" --command-config ~/unclear", &open));
    }
    assert!(reaches(" --command-config ~/open", ""));
    assert!(reaches(" --command-config ~/closed", &format!("\"{open}\"\r")));
    assert!(!reaches(" --profile closed", &open));
    assert!(reaches(&format!(" --profile closed -b {open}"), &closed));
    assert!(reaches(&format!(" --command-config ~/closed -b {open}"), ""));
}
