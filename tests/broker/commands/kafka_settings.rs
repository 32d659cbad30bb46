//! Brokers that run from Kafka's own files and variables.

use std::path::Path;
use std::process::{Command, Output};

use super::{printed, private, refusal, PASSWORD};
use crate::support::{chronik, eventually, output, ports, Broker};

const SMALL: [&str; 6] =
    ["--shards", "1", "--wal-budget-bytes", "64MiB", "--disk-reserve-bytes", "0"];

/// Starts a broker in `directory`, with this `server.properties` and these variables.
fn begin(directory: &Path, properties: &str, variables: &[(&'static str, &str)]) -> Broker {
    std::fs::create_dir_all(directory).unwrap();
    std::fs::write(directory.join("server.properties"), properties).unwrap();
    let (directory, variables) = (directory.to_owned(), variables.iter());
    let variables = Vec::from_iter(variables.map(|(name, value)| (*name, value.to_string())));
    let host = move |command: &mut Command| {
        *command = chronik();
        command.envs(variables.clone()).env("CHRONIK_DATA_DIR", directory.join("data"));
        command.env("CHRONIK_CONFIG", directory.join("server.properties"));
    };
    Broker::begin(Box::new(host), &std::env::temp_dir(), &[&["standalone"], &SMALL[..]].concat())
}

fn start(directory: &Path, properties: &str, variables: &[(&'static str, &str)]) -> Broker {
    let mut broker = begin(directory, properties, variables);
    broker.wait_until_ready();
    broker
}

/// Asserts that the broker exits as for a mistake in its configuration, and says this.
fn assert_refused(mut broker: Broker, advice: &str) {
    assert_eq!(broker.wait_for_end().code(), Some(2));
    broker.wait_for_line(advice);
}

/// Runs a command with these client properties, which spaces separate.
fn client(directory: &Path, port: u16, properties: &str, arguments: &[&str]) -> Output {
    let file =
        private(&directory.join("client.properties"), properties.replace(' ', "\n").as_bytes());
    let mut command = chronik();
    command.args(arguments).args(["-b", &format!("localhost:{port}"), "--command-config"]);
    output(command.arg(file).current_dir(directory))
}

#[test]
fn the_voters_of_combined_nodes_form_one_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = [1, 2, 3].map(|id| (id, ports::reserve(), ports::reserve()));
    let voters = nodes.map(|(id, _, controller)| format!("{id}@127.0.0.2:{controller}")).join(",");
    let mut brokers = nodes.map(|(id, port, controller)| {
        let properties = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={voters}\n\
             listeners=CONTROLLER://127.0.0.2:{controller},PLAINTEXT://127.0.0.1:{port}\n\
             controller.listener.names=CONTROLLER\nlog.cleanup.policy=compact\n"
        );
        begin(&directory.path().join(id.to_string()), &properties, &[])
    });
    brokers.iter_mut().for_each(Broker::wait_until_ready);
    let run =
        |node: usize, arguments: &[&str]| client(directory.path(), nodes[node].1, "", arguments);
    printed(run(
        0,
        &["topic", "create", "orders", "--partitions", "3", "--replication-factor", "3"],
    ));
    assert!(std::net::TcpStream::connect(("127.0.0.1", nodes[0].2)).is_err());
    brokers[0].terminate();
    brokers[0].restart();
    for node in 0..3 {
        eventually("each node knows the topic, with the policy of the files", || {
            let described = run(node, &["topic", "describe", "orders", "--all"]).stdout;
            let is_policy =
                |line: &str| line.contains("cleanup.policy") && line.contains("compact");
            String::from_utf8_lossy(&described).lines().any(is_policy)
        });
    }
    printed(run(2, &["consume", "orders", "--from-beginning", "--until-end"]));
}

#[test]
fn each_listener_has_its_own_certificates_and_mechanisms_from_the_file_or_its_conversion() {
    let directory = tempfile::tempdir().unwrap();
    let (path, [mutual, plain, scram]) = (directory.path(), [(); 3].map(|()| ports::reserve()));
    for name in ["a", "b"] {
        std::fs::create_dir(path.join(name)).unwrap();
        let init = ["certs", "init", "--client", "alice"];
        printed(output(chronik().args(init).current_dir(path.join(name))));
    }
    private(&path.join("password"), b"confidential");
    let properties = format!(
        "listeners=MUTUAL://localhost:{mutual},OUT://localhost:{plain},IN://localhost:{scram}\n\
         listener.security.protocol.map=MUTUAL:SSL,OUT:SASL_SSL,IN:SASL_PLAINTEXT\n\
         ssl.keystore.location={0}/a/certs/server.pem\ninitial_password_file={0}/password\n\
         listener.name.mutual.ssl.keystore.location={0}/b/certs/server.pem\n\
         listener.name.mutual.ssl.truststore.location={0}/a/certs/ca.pem\n\
         listener.name.mutual.ssl.client.auth=required\n\
         listener.name.mutual.ssl.principal.mapping.rules=RULE:^CN=alice$/admin/\n\
         listener.name.out.sasl.enabled.mechanisms=PLAIN\nadvertised.host.name=localhost\n\
         authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:admin\n",
        path.display()
    );
    let tls = "security.protocol=SSL ssl.ca.location=b/certs/ca.pem ssl.keystore.location";
    let login = "ssl.ca.location=a/certs/ca.pem sasl.username=admin sasl.password=confidential security.protocol";
    let try_all = || {
        for (port, settings, is_admitted) in [
            (mutual, format!("{tls}=a/certs/client-alice.pem"), true),
            (mutual, format!("{tls}=b/certs/client-alice.pem"), false),
            (mutual, "security.protocol=SSL ssl.ca.location=b/certs/ca.pem".into(), false),
            (plain, format!("{login}=SASL_SSL sasl.mechanism=PLAIN"), true),
            (plain, format!("{login}=SASL_SSL sasl.mechanism=SCRAM-SHA-512"), false),
            (scram, format!("{login}=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-512"), true),
            (scram, format!("{login}=SASL_PLAINTEXT sasl.mechanism=PLAIN"), false),
        ] {
            let ended = client(path, port, &settings, &["acl", "list"]);
            assert_eq!(ended.status.success(), is_admitted, "{settings}: {ended:?}");
        }
    };
    let mut broker = start(path, &properties, &[]);
    try_all();
    broker.terminate();
    let convert = ["config", "convert", "server.properties"];
    let converted = printed(output(chronik().args(convert).current_dir(path)));
    let _broker = start(&path.join("converted"), &converted, &[]);
    try_all();
}

#[test]
fn a_node_with_data_opens_nothing_that_release_0_2_kept_closed() {
    let (directory, port) = (tempfile::tempdir().unwrap(), ports::reserve());
    let path = directory.path();
    printed(output(chronik().args(["certs", "init"]).current_dir(path)));
    let properties = format!(
        "listeners=SSL://localhost:{port}\nadvertised.host.name=localhost\nssl.client.auth=required\n\
         ssl.keystore.location={0}/certs/server.pem\nssl.truststore.location={0}/certs/ca.pem\n\
         listener.name.ssl.ssl.client.auth=none\n",
        path.display()
    );
    let is_open = || {
        let settings = "security.protocol=SSL ssl.ca.location=certs/ca.pem";
        client(path, port, settings, &["topic", "list"]).status.success()
    };
    // A node that starts with the setting keeps it.
    let mut broker = start(path, &format!("{properties}acls_enabled=false"), &[]);
    broker.terminate();
    broker.restart();
    assert!(is_open());
    broker.terminate();

    let mark = path.join("data/all-kafka-settings");
    std::fs::remove_file(&mark).unwrap();
    assert_refused(begin(path, &properties, &[]), ": listener.name.ssl.ssl.client.auth");
    let checked =
        output(chronik().args(["config", "check", "--config=server.properties"]).current_dir(path));
    assert!(String::from_utf8_lossy(&checked.stderr).contains("all-kafka-settings"), "{checked:?}");
    assert!(!checked.status.success() && !mark.exists());
    let without = properties.replace("listener.name.ssl.ssl.client.auth=none", "");
    let mut broker = start(path, &without, &[]);
    broker.wait_for_line("clients must authenticate; ACLs apply to all");
    assert!(!is_open());
    broker.terminate();
    assert!(mark.exists());
    assert_refused(begin(path, &properties, &[]), "the cluster is secured with ACLs");
    let _broker = start(path, &format!("{properties}lower_security=true"), &[]);
    assert!(is_open());
}

#[test]
fn the_refusal_says_what_a_confirmation_would_change() {
    let mut broker = Broker::start();
    broker.terminate();
    let properties = broker.data_dir().with_file_name("server.properties");
    std::fs::write(&properties, "log.retention.ms=1000\n").unwrap();
    let variables = [
        ("CHRONIK_KAFKA_ENVIRONMENT", "true"),
        ("KAFKA_LOG_RETENTION_HOURS", "168"),
        ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:29092"),
    ];
    for command in [&["config", "check"][..], &["doctor"]] {
        let mut program = chronik();
        program
            .args(command)
            .arg("--config")
            .arg(&properties)
            .arg("--data-dir")
            .arg(broker.data_dir());
        let done = output(program.envs(variables));
        let said = String::from_utf8_lossy(&done.stderr);
        for part in
            ["log.retention.ms=1000, in place of", "log.retention.hours=168", "kafka_port=9092"]
        {
            assert!(said.contains(part) && !done.status.success(), "{said}");
        }
    }
}

#[test]
fn milliseconds_in_the_file_outrank_hours_in_a_variable() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("server.properties"), "log.retention.ms=-1\n").unwrap();
    let variables = [("CHRONIK_KAFKA_ENVIRONMENT", "true"), ("KAFKA_LOG_RETENTION_HOURS", "1")];
    let check = ["config", "check", "--config", "server.properties"];
    let done = output(chronik().args(check).envs(variables).current_dir(directory.path()));
    let said = String::from_utf8_lossy(&done.stdout) + String::from_utf8_lossy(&done.stderr);
    assert!(said.contains("it has no effect") && !said.contains("3600000"), "{said}");
}

#[test]
fn what_cannot_take_effect_stops_a_new_node_and_warns_one_with_data() {
    let directory = tempfile::tempdir().unwrap();
    let (path, port) = (directory.path(), ports::reserve());
    let plain = format!("listeners=PLAINTEXT://127.0.0.1:{port}\n");
    let zookeeper = format!("{plain}zookeeper.connect=localhost:2181");
    let secured =
        [("KAFKA_CFG_LISTENERS", "SASL_PLAINTEXT://:1"), ("KAFKA_CLIENT_PASSWORDS", PASSWORD)];
    assert_refused(begin(path, &zookeeper, &[]), "set peers");
    let convert = ["config", "convert", "server.properties"];
    let converted = printed(output(chronik().args(convert).current_dir(path)));
    assert!(converted.contains("set peers"), "{converted}");
    assert_refused(begin(path, &converted, &[]), "conversion_incomplete");
    assert_refused(begin(path, &plain, &secured), "kafka_environment");
    let applied = [&secured[..], &[("CHRONIK_KAFKA_ENVIRONMENT", "true")]].concat();
    let check = ["config", "check"];
    let (_, said) = refusal(output(chronik().args(check).envs(applied).current_dir(path)));
    assert!(
        said.contains("user create") && said.contains("acls_enabled") && !said.contains(PASSWORD)
    );
    assert!(!path.join("data").exists());

    let ignored = [&secured[..], &[("CHRONIK_KAFKA_ENVIRONMENT", "false")]].concat();
    start(path, &plain, &ignored).terminate();
    let broker = start(path, &zookeeper, &secured);
    broker.wait_for_line("set peers");
    broker.wait_for_line("KAFKA_ variables are ignored by default");
    printed(client(path, port, "", &["topic", "create", "orders"]));
}

#[test]
fn without_listeners_each_advertised_port_of_an_image_is_bound() {
    let (directory, [inside, outside]) =
        (tempfile::tempdir().unwrap(), [(); 2].map(|()| ports::reserve()));
    let advertised = format!("IN://localhost:{inside},OUT://localhost:{outside}");
    let variables = [
        ("CHRONIK_KAFKA_ENVIRONMENT", "true"),
        ("CHRONIK_BIND_ADDR", "127.0.0.1"),
        ("KAFKA_ADVERTISED_LISTENERS", &advertised),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "IN:PLAINTEXT,OUT:PLAINTEXT"),
    ];
    let _broker = start(directory.path(), "", &variables);
    printed(client(directory.path(), inside, "", &["topic", "create", "orders"]));
    assert!(printed(client(directory.path(), outside, "", &["topic", "list"])).contains("orders"));
}
