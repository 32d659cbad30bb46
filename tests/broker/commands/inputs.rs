//! Files and values as people save and type them.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use serde_json::{json, Value};

use super::{printed, refusal, Subject, PASSWORD};
use crate::support::{chronik, eventually, output, ports, Broker};

/// The ways in which editors save a text.
fn forms(clean: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{}\r\n", clean.replace('\n', "\r\n"));
    let utf_16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
    [
        marked.clone().into(),
        utf_16(u16::to_le_bytes),
        utf_16(u16::to_be_bytes),
        clean.replace('\n', "\r").into(),
    ]
}

fn check(directory: &Path, flags: &[&str], variables: &[(&str, &str)]) -> Command {
    let mut command = chronik();
    command.args(["config", "check", "--output", "json"]).args(flags).current_dir(directory);
    command.env("HOME", "/home/ada").envs(variables.iter().copied());
    command
}

/// The settings that somebody has set, and the warnings.
fn checked(mut command: Command) -> (Value, String) {
    let all: Value = serde_json::from_str(&printed(output(&mut command))).unwrap();
    let is_set = |it: &&Value| {
        ["flag", "environment", ":"]
            .iter()
            .any(|sign| it["source"].as_str().unwrap().contains(sign))
    };
    let set = all["settings"].as_array().unwrap().iter().filter(is_set);
    (
        set.map(|it| (it["name"].as_str().unwrap(), it["value"].clone())).collect(),
        all["warnings"].to_string(),
    )
}

#[test]
fn a_configuration_file_reads_alike_however_it_is_saved() {
    let directory = tempfile::tempdir().unwrap();
    let read = |name: &str, saved: &[u8]| {
        std::fs::write(directory.path().join(name), saved).unwrap();
        check(directory.path(), &["--config", name], &[])
    };
    let expected = json!({"rack": "süd", "log_retention_ms": 5_400_000, "data_dir": "/home/ada/d"});
    for (name, clean) in [
        ("a.toml", "rack = \"süd\"\nlog_retention_ms = \"1h30m\"\ndata_dir = \"~/d\"\n"),
        (
            "server.properties",
            "broker.rack=süd\nlog.retention.hours: 5\nlog.retention.minutes 90\nlog.dirs=~/d\n",
        ),
    ] {
        for saved in
            forms(clean).into_iter().chain([[b"# Gr\xfc\xdfe\n", clean.as_bytes()].concat()])
        {
            assert_eq!(checked(read(name, &saved)).0, expected, "{saved:?}");
        }
    }
    let said = |saved: &[u8]| refusal(output(&mut read("a.toml", saved))).1;
    assert!(said(b"\nrack = \"s\xfcd\"")
        .contains("a.toml:2: `rack`: its value has a byte that is not UTF-8"));
    assert!(said(b"log_retention_ms = 7d").contains("write log_retention_ms = \"7d\""));
}

#[test]
fn a_form_that_could_be_misread_is_refused_with_what_to_change() {
    let directory = tempfile::tempdir().unwrap();
    let said = |flags: &[&str], variables: &[(&str, &str)]| {
        let (code, said) = refusal(output(&mut check(directory.path(), flags, variables)));
        assert_eq!(code, 2, "{said}");
        said
    };
    for (name, line) in [("a.toml", "rack = \"a\"\n"), ("server.properties", "broker.rack=a\n")] {
        for (saved, advice) in [
            (Vec::from_iter(line.encode_utf16().flat_map(u16::to_le_bytes)), "line 1 has a NUL"),
            (format!("\n\u{feff}{line}").into(), "line 2 begins with a stray byte order mark"),
            (format!("{line}\x1a").into(), "line 2 ends with Ctrl-Z"),
        ] {
            std::fs::write(directory.path().join(name), saved).unwrap();
            assert!(said(&["--config", name], &[]).contains(advice), "{name}: {advice}");
        }
    }
    for (path, advice) in [("file:///srv/a", "remove `file://`"), ("~/a\\ b", "a backslash")] {
        for flag in ["--data-dir", "--config"] {
            assert!(said(&[flag, path], &[]).contains(advice), "{flag} {path}");
        }
        for variable in ["CHRONIK_DATA_DIR", "CHRONIK_CONFIG"] {
            assert!(said(&[], &[(variable, path)]).contains(advice), "{variable}={path}");
        }
    }
}

#[test]
fn variables_arrive_as_an_env_file_or_kubernetes_leaves_them() {
    let directory = tempfile::tempdir().unwrap();
    let variables = [
        ("CHRONIK_DATA_DIR", "\"$HOME/my data\"\r"),
        ("CHRONIK_LOG_SEGMENT_BYTES", "'1.5Gi'"),
        ("CHRONIK_NUM_PARTITIONS", "3 # for each core"),
        ("CHRONIK_LOG_FILTER", "WARNING,chronik_wal=Fine"),
        ("CHRONIK_ADVERTISED_ADDR", "PLAINTEXT://kafka:29092"),
        ("CHRONIK_SHARDS", "\"\""),
        ("CHRONIK_KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("CHRONIK_KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ("KAFKA_SERVICE_HOST", "10.0.0.2"),
    ];
    let (set, warnings) = checked(check(directory.path(), &[], &variables));
    let expected = json!({
        "data_dir": "/home/ada/my data", "log_segment_bytes": 3_u64 << 29, "num_partitions": 3,
        "log_filter": "warn,chronik_wal=debug", "advertised_addr": "kafka", "advertised_port": 29_092
    });
    assert_eq!(set, expected);
    assert!(!warnings.contains("KAFKA"), "{warnings}");
}

#[test]
fn what_is_ambiguous_stops_a_new_node_and_only_warns_one_with_data() {
    let directory = tempfile::tempdir().unwrap();
    let doubtful =
        [["--log-retention-ms", "6M"], ["--log-filter", "info,verbose"], ["--rack", "\"a\""]];
    for flag in doubtful.iter().chain(&[["--data-dir", "$NO_SUCH_DISK/data"]]) {
        for command in [&["config", "check"][..], &["standalone"]] {
            let (code, said) =
                refusal(output(chronik().args(command).args(flag).current_dir(&directory)));
            assert!(code == 2 && said.contains(flag[0]) && said.contains("ambiguous"), "{said}");
        }
    }
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);
    let mut subject = Subject::open(&[]);
    subject.broker.terminate();
    subject.broker.restart_with(&[&["--shards", "2"], doubtful.as_flattened()].concat());
    assert_eq!(subject.broker.log().matches("warning: flag").count(), 3);
    subject.run(&["topic", "create", "orders"]);
    assert!(subject.run(&["topic", "describe", "orders", "--all"]).contains("360000"));
}

#[test]
fn a_toml_value_that_is_no_text_is_not_silently_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("chronik.toml");
    let of_file = |line: &str| {
        std::fs::write(&file, line).unwrap();
        check(directory.path(), &["--config", "chronik.toml"], &[])
    };
    for name in ["http_hosts", "retry_join", "join", "super_users", "ssl_cipher_suites"] {
        assert_eq!(checked(of_file(&format!("{name} = []"))).0, json!({}), "{name}");
    }
    for (line, advice) in [
        ("peers = []", "remove the line"),
        ("acls_enabled = []", "remove the line"),
        ("listener.name.in.sasl_enabled_mechanisms = []", "remove the line"),
        ("acls_enabled = 2027-01-08", "this list or date is not true or false"),
        ("listener.name.in.ssl_key_password = 12:30:00", "this list or date is not a text"),
    ] {
        let (code, said) = refusal(output(&mut of_file(line)));
        assert!(code == 2 && said.contains(advice) && !said.contains("unknown"), "{said}");
    }
    for line in [
        "object_store.prefix = 2027-01-08",
        "rack = 12:30:00",
        "http_hosts = [1]",
        "ssl_keystore_password = 12345678901234567890",
        "cluster_name = []",
    ] {
        let (code, said) = refusal(output(&mut of_file(line)));
        assert!(
            code == 2 && said.contains("chronik.toml:1") && said.contains("in quotes"),
            "{said}"
        );
    }
    let mut subject = Subject::open(&[]);
    subject.broker.terminate();
    subject.broker.restart_with(&["--shards", "2", "--config", file.to_str().unwrap()]);
    let log = subject.broker.log();
    assert!(log.contains("is read as `a list or date`") && log.contains("if a bucket"), "{log}");
}

#[test]
fn a_host_without_ca_certificates_is_named_as_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let variables = [
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", directory.path().to_str().unwrap()),
        ("OBJECT_STORE_BACKEND", "s3"),
        ("S3_BUCKET", "backup"),
        ("S3_ENDPOINT", "http://localhost:1"),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
    ];
    let (code, said) = refusal(output(&mut check(directory.path(), &[], &variables)));
    assert!(code == 2 && said.contains("install the package ca-certificates"), "{said}");
}

#[test]
fn no_new_reading_leads_a_node_away_from_its_records() {
    let directory = tempfile::tempdir().unwrap();
    let kafkas = [("CHRONIK_KAFKA_ENVIRONMENT", "true"), ("KAFKA_LOG_DIRS", "other")];
    for (place, variables) in [("~/d", &[("CHRONIK_DATA_DIR", "~/d")][..]), ("data", &kafkas)] {
        std::fs::create_dir_all(directory.path().join(place).join("wal")).unwrap();
        assert!(refusal(output(&mut check(directory.path(), &[], variables)))
            .1
            .contains("ambiguous"));
        // This command fails unless the directory that it has chosen exists.
        let ended = output(
            chronik().arg("inspect").envs(variables.iter().copied()).current_dir(&directory),
        );
        assert!(
            !String::from_utf8_lossy(&ended.stderr).contains("there is no data directory"),
            "{place}"
        );
    }
}

#[test]
fn variables_of_kafka_are_named_or_take_effect_below_ours() {
    let directory = tempfile::tempdir().unwrap();
    let mut variables = vec![
        ("KAFKA_LOG_RETENTION_HOURS", "-1"),
        ("KAFKA_CFG_NUM_PARTITIONS", "4"),
        ("KAFKA_NODE_ID", "5"),
        ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ("CHRONIK_NODE_ID", "7"),
    ];
    let ignoring = ["--kafka-environment=false"];
    let (set, warnings) = checked(check(directory.path(), &ignoring, &variables));
    assert_eq!(set, json!({"node_id": 7, "kafka_environment": false}));
    assert!(variables[..5].iter().all(|(name, _)| warnings.contains(name)), "{warnings}");
    assert!(
        warnings.contains("set log_retention_ms") && warnings.contains("cache_memory_bytes"),
        "{warnings}"
    );
    variables.push(("CHRONIK_KAFKA_ENVIRONMENT", "true"));
    let expected = json!({
        "node_id": 7, "log_retention_ms": -1, "num_partitions": 4, "kafka_environment": true,
        "advertised_listeners": "PLAINTEXT://kafka:9092"
    });
    assert_eq!(checked(check(directory.path(), &[], &variables)).0, expected);
    let with = |more: &[(&str, &str)]| {
        output(&mut check(directory.path(), &[], &[&variables[..], more].concat()))
    };
    printed(with(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://:9092")]));
    let of_broker =
        [("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093")];
    assert!(refusal(with(&of_broker)).1.contains("set peers"));
    assert!(refusal(with(&[
        ("CHRONIK_ACLS_ENABLED", "true"),
        ("CHRONIK_SUPER_USERS", "User:a, User:b")
    ]))
    .1
    .contains("ambiguous"));
    assert!(refusal(with(&[("CHRONIK_ADMIN_TOKEN_FILE", "\"\"")])).1.contains("admin_token_file"));
    variables.push(("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093,3@c:9093"));
    assert!(refusal(output(&mut check(directory.path(), &[], &variables))).1.contains("set peers"));
}

#[test]
fn a_broker_runs_from_the_file_of_kafka_which_converts_to_the_same_settings() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nlisteners=PLAINTEXT://localhost:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\nnum.io.threads=8\nnum.partitions=3\nlog.dirs={}/logs\n",
        directory.path().display()
    );
    std::fs::write(&file, text).unwrap();
    let converted = printed(output(chronik().args(["config", "convert"]).arg(&file)));
    assert!(
        converted.contains("server.properties:4: num.io.threads has no effect: each core"),
        "{converted}"
    );
    std::fs::write(directory.path().join("a.toml"), converted).unwrap();
    let set = |name| checked(check(directory.path(), &["--config", name], &[])).0;
    assert_eq!(set("a.toml"), set("server.properties"));

    // The flag `--kafka-port` of the test overrules the port of the listener.
    let broker = Broker::start_on(move |command| _ = command.env("CHRONIK_CONFIG", &file), &[]);
    assert!(
        broker.log().contains("process.roles has no effect")
            && directory.path().join("logs/layout").exists()
    );
    let created = output(chronik().args(["topic", "create", "orders", "-b", &broker.address()]));
    assert!(printed(created).contains("3 partitions"));
}

#[test]
fn client_properties_and_certificates_are_read_as_java_reads_them() {
    let subject = Subject::secured(&[]);
    let clean = format!(
        "! C:\\users\nbootstrap.servers = SASL_SSL://localhost\\:{}\nsecurity.protocol: sasl_ssl\n\
         ssl.truststore.location ca.pem\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=ScramLoginModule required \\\n  username\\=admin \\\n  password = \"{PASSWORD}\";\n",
        subject.broker.port()
    );
    let authority = std::fs::read_to_string(subject.directory.path().join("certs/ca.pem")).unwrap();
    let list = |saved: &[u8]| {
        output(
            chronik()
                .args(["topic", "list", "--command-config"])
                .arg(subject.file("client", saved)),
        )
    };
    subject.run(&["topic", "create", "orders"]);
    for (properties, authority) in forms(&clean).into_iter().zip(forms(&authority)) {
        subject.file("ca.pem", &authority);
        assert_eq!(printed(list(&properties)), "orders\n");
    }
    for (wrong, line) in
        [("\nsecurity.protocol=TLS", 2), ("bootstrap.servers=", 1), ("brokers: a", 1)]
    {
        let (code, said) = refusal(list(wrong.as_bytes()));
        assert!(code == 2 && said.contains(&format!("line {line}")), "{said}");
    }
}

#[test]
fn the_exit_code_tells_of_a_full_disk_and_not_of_a_closed_pipe() {
    let subject = Subject::open(&[]);
    subject.run(&["topic", "create", "orders"]);
    let full = || File::options().write(true).open("/dev/full").unwrap();
    let closed = || std::io::pipe().unwrap().1;
    for line in [
        "--help",
        "version",
        "config check",
        "config reference",
        "topic list",
        "cluster status --output json",
    ] {
        let command = || subject.command(&Vec::from_iter(line.split(' ')));
        assert_eq!(
            command().stdout(full()).stderr(full()).status().unwrap().code(),
            Some(1),
            "{line}"
        );
        assert_eq!(
            command().stdout(closed()).stderr(closed()).status().unwrap().code(),
            Some(0),
            "{line}"
        );
    }
    assert_eq!(
        subject.command(&["topic", "lisst"]).stderr(full()).status().unwrap().code(),
        Some(2)
    );

    let port = ports::reserve().to_string();
    let flags = [
        "--shards=1",
        "--bind-addr=127.0.0.1",
        "--wal-budget-bytes=64Mi",
        "--disk-reserve-bytes=0",
        "--kafka-port",
        &port,
    ];
    let mut command = chronik();
    command
        .arg("standalone")
        .args(flags)
        .current_dir(&subject.directory)
        .stdout(closed())
        .stderr(full());
    let mut mute = command.spawn().unwrap();
    let serves = || {
        output(chronik().args(["topic", "list", "-b", &format!("127.0.0.1:{port}")]))
            .status
            .success()
    };
    eventually("the broker serves or ends", || serves() || mute.try_wait().unwrap().is_some());
    let ended = mute.try_wait().unwrap();
    let _ = mute.kill();
    mute.wait().unwrap();
    assert_eq!(ended, None);
}
