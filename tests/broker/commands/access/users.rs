//! `user`: passwords from every source, which then log in, and changes that need a confirmation.

use serde_json::json;

use super::{rows, words};
use crate::commands::{on_both, printed, refusal, Subject};
use crate::support::output;

const BOTH: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];

/// An open broker has no logins to check.
#[track_caller]
fn assert_login(subject: &Subject, user: &str, password: &str, works: bool) {
    if subject.properties.is_some() {
        let mut command = subject.command(&["topic", "list", "--command-config"]);
        let ended = output(command.arg(subject.properties_of(user, password)));
        assert_eq!(ended.status.success(), works, "{user}: {ended:?}");
    }
}

#[test]
fn users_are_created_changed_and_deleted() {
    on_both(|subject| {
        passwords_come_from_every_source(subject);
        a_password_changes_only_on_request(subject);
        mistakes_create_nothing(subject);
        deletions_are_confirmed(subject);
    });
}

fn passwords_come_from_every_source(subject: &Subject) {
    let created = subject.json_of("user create User:alice");
    let password = created["password"].as_str().unwrap();
    assert_eq!(
        created,
        json!({"name": "alice", "result": "created", "mechanisms": BOTH, "password": password})
    );
    assert_login(subject, "alice", password, true);

    let file = subject.file("bob", b"\xef\xbb\xbfof a file\r\n");
    let text = subject.run(&["user", "create", "bob", "--password-file", file.to_str().unwrap()]);
    assert_eq!(text, "user bob created: SCRAM-SHA-256,SCRAM-SHA-512\n");
    assert_login(subject, "bob", "of a file", true);

    let line = "user create carol --password-stdin --mechanism scram-sha-512 --iterations 8192";
    printed(subject.feed(&words(line), b"\xef\xbb\xbfpiped\r\n"));
    assert_login(subject, "carol", "piped", true);
    let credentials = json!([{"mechanism": "SCRAM-SHA-512", "iterations": 8192}]);
    assert_eq!(
        subject.json_of("user list carol"),
        json!({"users": [{"name": "carol", "credentials": credentials}]})
    );
}

fn a_password_changes_only_on_request(subject: &Subject) {
    subject.refuses("user create bob --password other", 1, "already exists");
    let kept = subject.json_of("user create bob --if-not-exists");
    assert_eq!((&kept["result"], &kept["password"]), (&json!("exists"), &json!(null)));
    subject.refuses("user alter bob", 1, "--yes");
    subject.refuses("user alter nobody --password other", 1, "does not exist");
    assert_login(subject, "bob", "of a file", true);

    subject.text_of("user alter carol --password second --mechanism SCRAM-SHA-256");
    assert_login(subject, "carol", "piped", false);
    assert_login(subject, "carol", "second", true);
    let listed = rows(&subject.text_of("user list carol"));
    assert_eq!(listed, ["carol SCRAM-SHA-256,SCRAM-SHA-512 4096,8192"]);
    printed(subject.feed(&words("user passwd carol --password-file -"), b"third"));
    assert_login(subject, "carol", "third", true);
    let text = subject.text_of("user alter carol --yes");
    assert_login(subject, "carol", text.split_once("password: ").unwrap().1.trim(), true);
}

fn mistakes_create_nothing(subject: &Subject) {
    let long = "x".repeat(513);
    for (line, said) in [
        ("dave --password-stdin", "is empty"),
        ("dave --password a\r", "control character"),
        (&format!("dave --password {long}"), "512 bytes"),
        ("dave --password a --password-stdin", "cannot be used with"),
        ("dave --password-file missing", "missing"),
        ("dave --mechanism PLAIN", "SCRAM-SHA-256"),
        ("dave --iterations 10", "4096"),
        ("dave\r", "control character"),
        ("ANONYMOUS", "another name"),
        (&long, "255 bytes"),
    ] {
        subject.refuses(&format!("user create {line}"), 2, said);
    }
    subject.refuses("user list dave", 1, "does not exist");
    if subject.properties.is_some() {
        let mut command = subject.command(&words("user create dave --command-config"));
        let (_, errors) = refusal(output(command.arg(subject.properties_of("bob", "of a file"))));
        assert!(errors.contains("CLUSTER_AUTHORIZATION_FAILED"), "{errors}");
    }
}

fn deletions_are_confirmed(subject: &Subject) {
    subject.refuses("user delete bob", 1, "bob   SCRAM-SHA-512");
    subject.refuses("user delete bob dave --yes", 1, "nothing was deleted");
    assert_login(subject, "bob", "of a file", true);
    let text = subject.text_of("user delete alice --mechanism SCRAM-SHA-256 --yes");
    assert_eq!(text, "user alice: SCRAM-SHA-256 deleted\n");
    assert_eq!(
        subject.json_of("user delete bob dave --if-exists --yes"),
        json!({"users": [
            {"name": "bob", "result": "deleted", "mechanisms": BOTH},
            {"name": "dave", "result": "missing", "mechanisms": []},
        ]})
    );
    assert_login(subject, "bob", "of a file", false);
    let left = rows(&subject.text_of("user list"));
    assert!(left.contains(&"alice SCRAM-SHA-512 4096".into()), "{left:?}");
    assert!(!left.iter().any(|row| row.starts_with("bob")), "{left:?}");
}
