//! Tests of the configuration as a whole: precedence, mistakes, the golden reference.

use super::*;

fn sources(flags: &[(&str, &str)], environment: &[(&str, &str)]) -> Sources {
    let own = |(name, text): &(&str, &str)| (name.to_string(), text.to_string());
    Sources {
        flags: flags.iter().map(own).collect(),
        environment: environment.iter().map(own).collect(),
        file: None,
        host: "here".to_owned(),
    }
}

fn with_file(text: &str, mut sources: Sources) -> (tempfile::TempDir, Sources) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("chronik.toml");
    std::fs::write(&path, text).unwrap();
    sources.file = Some(path);
    (directory, sources)
}

/// Every field, for comparisons. The broker's options hold TLS acceptors and clients, so they lack `==`.
fn fields(value: &impl fmt::Debug) -> String {
    format!("{value:?}")
}

fn mistakes(sources: &Sources) -> Vec<String> {
    resolve(sources).unwrap_err().iter().map(ToString::to_string).collect()
}

#[test]
fn a_flag_beats_the_environment_and_the_environment_beats_the_file() {
    let file = "kafka_port = 1\nnum_partitions = 1\n[cluster]\nnode_id = 7\n";
    let environment = [("CHRONIK_KAFKA_PORT", "2"), ("CHRONIK_NUM_PARTITIONS", "2")];
    let (_directory, sources) = with_file(file, sources(&[("kafka_port", "3")], &environment));
    let resolved = resolve(&sources).unwrap();
    let config = resolved.config;
    assert_eq!((config.broker.kafka_port, config.node_id), (3, 7));
    assert_eq!(config.kafka.get("num.partitions").map(String::as_str), Some("2"));
    let origin = |name| resolved.values.iter().find(|(n, ..)| *n == name).unwrap().2.to_string();
    assert_eq!(origin("kafka_port"), "flag --kafka-port");
    assert_eq!(origin("num_partitions"), "environment CHRONIK_NUM_PARTITIONS");
    assert!(origin("node_id").ends_with("chronik.toml:4"));
    assert_eq!(origin("data_dir"), "default");
}

#[test]
fn the_environment_can_name_the_file_and_a_flag_can_name_another() {
    let (_one, first) = with_file("node_id = 1\n", Sources::default());
    let (_two, second) = with_file("node_id = 2\n", Sources::default());
    let name = |sources: &Sources| sources.file.clone().unwrap().display().to_string();
    let mut chosen = sources(&[], &[("CHRONIK_CLUSTER_CONFIG", &name(&first))]);
    assert_eq!(resolve(&chosen).unwrap().config.node_id, 1);
    chosen.file = second.file;
    assert_eq!(resolve(&chosen).unwrap().config.node_id, 2);
}

#[test]
fn every_mistake_is_named_with_its_place_and_the_nearest_option() {
    let file = "num_partition = 3\nshards = 0\nkafka_port = 9092\n[cluster]\nkafka_port = 9093\n";
    let (_directory, sources) = with_file(file, sources(&[], &[("CHRONIK_FLUSH", "never")]));
    let found = mistakes(&sources);
    assert_eq!(found.len(), 4, "{found:#?}");
    assert!(found[0].contains(":1: unknown option `num_partition`"), "{}", found[0]);
    assert!(found[0].contains("did you mean `num_partitions`?"), "{}", found[0]);
    assert!(found[1].contains(":2: `shards`: `0` is not an integer from 1"), "{}", found[1]);
    assert!(found[2].contains("set twice"), "{}", found[2]);
    assert!(found[3].contains("environment CHRONIK_FLUSH: `flush`: `never`"), "{}", found[3]);
}

#[test]
fn a_missing_file_and_a_broken_file_are_mistakes() {
    let mut sources = Sources { file: Some("/nonexistent/x.toml".into()), ..Sources::default() };
    assert!(mistakes(&sources)[0].contains("/nonexistent/x.toml: cannot be read"));
    let (_directory, broken) = with_file("node_id = \n", Sources::default());
    sources.file = broken.file;
    assert!(mistakes(&sources)[0].contains("chronik.toml:1: not valid TOML"));
}

#[test]
fn unknown_variables_in_the_environment_are_warned_about_and_service_links_ignored() {
    let environment = [("CHRONIK_NODEID", "3"), ("CHRONIK_SERVICE_HOST", "10.0.0.1")];
    let resolved = resolve(&sources(&[], &environment)).unwrap();
    assert_eq!(resolved.warnings.len(), 1);
    assert!(resolved.warnings[0].contains("did you mean CHRONIK_NODE_ID?"));
    let linked = sources(&[], &[("CHRONIK_KAFKA_PORT", "tcp://10.0.0.1:9092")]);
    assert_eq!(resolve(&linked).unwrap().config.broker.kafka_port, 9092);
}

#[test]
fn options_of_the_object_store_without_effect_are_warned_about() {
    let (bucket, path) = (("object_store.bucket", "logs"), ("object_store.path", "/backup"));
    let warnings =
        |flags: &[(&str, &str)]| resolve(&sources(flags, &[])).unwrap().warnings.concat();
    assert_eq!(warnings(&[path]), "");
    assert_eq!(warnings(&[path, ("data_dir", "/back")]), "");
    assert!(warnings(&[path, bucket]).contains("object_store.bucket has no effect"));
    let both = warnings(&[("object_store.backend", "s3"), bucket, path]);
    assert!(both.contains("object_store.path has no effect"), "{both}");
    assert!(warnings(&[("object_store.path", "data/backup")]).contains("lies in a data directory"));
}

#[test]
fn a_bucket_gets_the_options_and_by_default_the_name_of_the_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let open = |more: &[(&str, &str)]| {
        let flags =
            [("object_store.path", directory.path().to_str().unwrap()), ("cluster_name", "mine")];
        let config = resolve(&sources(&[&flags, more].concat(), &[])).unwrap().config;
        config.open_bucket().unwrap().unwrap()
    };
    let plain = open(&[]);
    assert!(plain.objects.url().trim_end_matches('/').ends_with("/mine"), "{plain:?}");
    assert_eq!((plain.interval.as_secs(), plain.history), (5, None));
    assert_eq!((plain.cache_bytes, plain.upload_bytes_per_s), (None, None));
    let set = open(&[
        ("object_store.prefix", "old"),
        ("object_store.interval_ms", "1000"),
        ("object_store.history_ms", "60000"),
        ("object_store.cache_bytes", "2MiB"),
        ("object_store.upload_bytes_per_s", "3MiB"),
    ]);
    assert!(set.objects.url().trim_end_matches('/').ends_with("/old"), "{set:?}");
    assert_eq!((set.interval.as_secs(), set.history.unwrap().as_secs()), (1, 60));
    assert_eq!((set.cache_bytes, set.upload_bytes_per_s), (Some(2 << 20), Some(3 << 20)));
    assert!(resolve(&sources(&[], &[])).unwrap().config.open_bucket().unwrap().is_none());
}

#[test]
fn the_variables_of_guides_name_the_bucket_and_half_of_them_are_not_ignored() {
    let resolved =
        resolve(&sources(&[], &[("OBJECT_STORE_BACKEND", "S3"), ("S3_BUCKET", "logs")])).unwrap();
    let location = &resolved.config.object_store.location;
    assert_eq!((location.backend, location.bucket.as_deref()), (cloud::Backend::S3, Some("logs")));
    assert_eq!(resolved.warnings, Vec::<String>::new());
    let resolved = resolve(&sources(&[], &[("S3_BUCKET", "logs")])).unwrap();
    assert!(resolved.warnings[0].contains("nothing is backed up"), "{:?}", resolved.warnings);
    assert!(resolved.config.open_bucket().unwrap().is_none());
    assert!(mistakes(&sources(&[], &[("OBJECT_STORE_BACKEND", "minio")]))[0].contains("s3"));
}

#[test]
fn replication_is_tuned_in_tables_of_its_own() {
    let file = "[raft]\nelection_timeout_ms = 300\nheartbeat_interval_ms = 30\n\
                snapshot_threshold = 10000\n[cluster.isr]\nmax_lag_ms = 5000\n";
    let environment = [("CHRONIK_ISR_MAX_LAG_ENTRIES", "7")];
    let (_directory, sources) = with_file(file, sources(&[], &environment));
    let replication = resolve(&sources).unwrap().config.broker.replication;
    let ms = Duration::from_millis;
    assert_eq!((replication.election_timeout, replication.heartbeat_interval), (ms(300), ms(30)));
    assert_eq!((replication.lag_max, replication.lag_max_entries), (ms(5000), 7));
    assert_eq!(replication.snapshot_threshold, 10_000);
    for (file, said) in [
        ("[raft]\nelection_timeout_ms = 300\n", "a lost heartbeat would cause an election"),
        ("[isr]\nmax_lag_ms = 400\n", "isr.check_interval_ms is above isr.max_lag_ms"),
        ("[raft]\nelection_timeout = 300\n", "did you mean `raft.election_timeout_ms`?"),
        ("[raft]\nheartbeat_interval_ms = 0\n", "a time in milliseconds"),
    ] {
        let (_directory, sources) = with_file(file, self::sources(&[], &[]));
        assert!(mistakes(&sources)[0].contains(said), "{:?}", mistakes(&sources));
    }
}

#[test]
fn peers_are_tables_of_the_file_and_each_mistake_names_its_line() {
    let peer = |id: u8| format!("[[peers]]\nid = {id}\naddr = \"127.0.0.1:{id}9092\"\n");
    let three = ["enabled = true\nnode_id = 2\n".to_owned(), peer(1), peer(2), peer(3)].concat();
    for text in
        [three.clone(), format!("[cluster]\n{}", three.replace("[peers]", "[cluster.peers]"))]
    {
        let (_directory, sources) = with_file(&text, Sources::default());
        let resolved = resolve(&sources).unwrap();
        assert_eq!(resolved.config.own_peer().unwrap().kafka_port, 29092);
        let shown = listing(&resolved, false);
        let peers = "peers = \"1@127.0.0.1:19092,2@127.0.0.1:29092,3@127.0.0.1:39092\"";
        assert!(shown.contains(peers), "{shown}");
        assert!(shown.contains("# from the list of peers"), "{shown}");
    }
    let broken = "[[peers]]\naddr = \"a:1\"\n[[peers]]\nid = 2\n[[peers]]\nid = 3\naddr = \"a\"\n\
                  [[peers]]\nid = 300\n[[peers]]\nid = 5\nport = 1\n";
    let (_directory, sources) = with_file(broken, Sources::default());
    let found = mistakes(&sources);
    let expected = [
        ":1: `peers`: this peer needs an `id`",
        ":3: `peers`: this peer needs an `addr`",
        ":7: `peers`: `addr` must be a host and the Kafka port",
        ":9: `peers`: `id` must be an integer from 0 to 255",
        ":12: `peers`: `port` is unknown; a peer has id, addr and raft_port, and other settings stand above the \
         first [[peers]]",
    ];
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn values_that_contradict_each_other_are_refused() {
    let wildcard = mistakes(&sources(&[("advertised_addr", "0.0.0.0")], &[]));
    assert!(wildcard[0].contains("no client can connect"));
    let sessions = mistakes(&sources(&[("group_min_session_timeout_ms", "1d")], &[]));
    assert!(sessions[0].contains("above group_max_session_timeout_ms"));
    let range = mistakes(&sources(&[("group_consumer_min_session_timeout_ms", "90s")], &[]));
    assert!(range[0].contains("above group_consumer_max_session_timeout_ms"));
    let beat = mistakes(&sources(&[("group_consumer_heartbeat_interval_ms", "45s")], &[]));
    assert!(beat[0].contains("every member would be removed"));
    let assignors = mistakes(&sources(&[("group_consumer_assignors", "range,sticky")], &[]));
    assert!(assignors[0].contains("uniform, range"), "{assignors:?}");
}

#[test]
fn more_replicas_than_nodes_are_only_a_warning() {
    let warnings = resolve(&sources(&[("replication_factor", "3")], &[])).unwrap().warnings;
    assert!(warnings[0].contains("this node has no peers"), "{warnings:?}");
}

#[test]
fn the_log_filter_is_read_from_rust_log_and_its_own_variable_is_stronger() {
    let filter = |environment: &[(&str, &str)]| {
        resolve(&sources(&[], environment)).unwrap().config.log_filter
    };
    assert_eq!(filter(&[]), "info");
    assert_eq!(filter(&[("RUST_LOG", "debug")]), "debug");
    assert_eq!(filter(&[("RUST_LOG", "debug"), ("CHRONIK_LOG_FILTER", "")]), "debug");
    assert_eq!(filter(&[("RUST_LOG", "debug"), ("CHRONIK_LOG_FILTER", "warn")]), "warn");
}

/// Each option must reach a field of its own, and its field must hold its whole range.
#[test]
fn every_option_of_our_own_changes_exactly_its_own_field() {
    let defaults = resolve(&Sources::default()).unwrap().config;
    let unchanged = fields(&defaults);
    let mut seen = Vec::new();
    for key in KEYS {
        let Target::Field(set) = key.target else { continue };
        let texts: Vec<String> = match key.kind {
            Kind::Bool => vec!["true".into(), "false".into()],
            Kind::Integer { min, max }
            | Kind::Bytes { min, max }
            | Kind::Millis { min, max }
            | Kind::Minutes { min, max } => vec![min.to_string(), max.to_string()],
            Kind::Choice(words) => words.iter().map(|word| word.to_string()).collect(),
            Kind::Socket(_) => vec!["127.0.0.1".into(), "[::1]:8600".into()],
            Kind::Address => vec!["::1".into(), "127.0.0.2".into()],
            Kind::Host | Kind::Hosts | Kind::Text | Kind::Path | Kind::Directories => {
                vec!["one".into(), "two".into()]
            }
            Kind::Addresses(_) => vec!["one".into(), "two:7000".into()],
            Kind::Search => vec!["one".into(), "provider=aws".into()],
            Kind::Secret | Kind::Password => vec!["a".repeat(16), "b".repeat(16)],
            Kind::Peers => vec!["1@one:9092".into(), "1@two:9092".into()],
        };
        let mut changed = 0;
        for text in texts {
            let mut config = defaults.clone();
            set(&mut config, &key.kind.parse(&text).unwrap());
            let config = fields(&config);
            changed += usize::from(config != unchanged);
            // The passwords of keys and stores share two lists, since each is tried on every file.
            let shared = key.name.starts_with("ssl_") && key.name.contains("_password");
            let own = config == unchanged || !seen.contains(&config);
            assert!(own || shared, "{} = {text}", key.name);
            seen.push(config);
        }
        assert!(changed > 0, "{} changes nothing", key.name);
    }
}

/// The simulator and the tests of the broker must run with the defaults that users get.
#[test]
fn the_defaults_of_tests_are_the_declared_ones_with_few_exceptions() {
    let declared = resolve(&sources(&[("bind_addr", "0.0.0.0")], &[])).unwrap().config.broker;
    let of_tests = Options {
        data_dir: declared.data_dir.clone(),
        partitions_per_shard: declared.partitions_per_shard,
        console: declared.console,
        kept: declared.kept,
        ..Options::default()
    };
    assert_eq!(fields(&of_tests), fields(&declared));
}

/// `UPDATE_GOLDEN=1 cargo test` rewrites the file; review the difference as you would code.
#[test]
fn the_reference_is_the_golden_file() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/config/reference.golden.toml");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, reference()).unwrap();
    }
    assert_eq!(reference(), std::fs::read_to_string(path).unwrap());
}

#[test]
fn the_reference_writes_rack_repair_so_that_it_can_stand_beside_rack() {
    let line = reference().lines().find(|it| it.contains("rack.repair")).unwrap().replace("# ", "");
    let (_directory, sources) = with_file(&format!("rack = \"fra\"\n{line}\n"), Sources::default());
    resolve(&sources).unwrap();
}

#[test]
fn the_reference_changes_nothing_and_uncommented_sets_every_default() {
    let (_directory, as_is) = with_file(&reference(), Sources::default());
    let expected = resolve(&Sources::default()).unwrap().config;
    assert_eq!(fields(&resolve(&as_is).unwrap().config), fields(&expected));
    let set: String = reference()
        .lines()
        .filter_map(|line| line.strip_prefix("# "))
        .filter(|line| {
            let (name, value) = line.split_once(" = ").unwrap_or_default();
            registry::find(name.trim_matches('"')).is_some() && !value.is_empty()
        })
        .map(|line| format!("{line}\n"))
        .collect();
    let (_directory, uncommented) = with_file(&set, Sources::default());
    let mut resolved = resolve(&uncommented).unwrap();
    let kafka = std::mem::take(&mut resolved.config.kafka);
    let of_kafka = |key: &&Key| matches!(key.target, Target::Kafka(_));
    let with_default = KEYS.iter().filter(of_kafka).filter(|key| key.default_value().is_some());
    assert_eq!(kafka.len(), with_default.count());
    assert_eq!(resolved.config.object_store.history.take().map(|it| it.as_secs()), Some(86_400));
    assert_eq!(fields(&resolved.config), fields(&expected));
    let unset = |values: &[(_, Option<Value>, Origin)]| {
        values
            .iter()
            .filter(|(.., origin)| matches!(origin, Origin::Default | Origin::Host(_)))
            .count()
    };
    assert_eq!(
        unset(&resolved.values),
        KEYS.iter().filter(|k| k.default_value().is_none()).count()
    );
}

/// What the configuration file accepts, the broker accepts too, and the default that the reference
/// shows is what applies when nothing is set.
#[test]
fn options_of_kafka_do_what_the_reference_says() {
    use shards::config::{BrokerConfig, BrokerView, Settings, TopicConfig};
    use shards::metadata::{Configs, Image, NodeId};
    let settings = || Settings::new(NodeId(1));
    let in_force = |settings: &Settings| {
        let image = Image::empty();
        let topic = TopicConfig::resolve(&Configs::new(), &BrokerView::new(settings, &image));
        (BrokerConfig::resolve(settings, &image), topic)
    };
    let mut options = 0;
    for key in KEYS {
        let Target::Kafka(name) = key.target else { continue };
        options += 1;
        if let Some(default) = key.default_value() {
            let set = settings().with(name, &default.to_string()).unwrap();
            assert_eq!(in_force(&set), in_force(&settings()), "{name} = {default}");
        }
        let (Kind::Integer { min, max }
        | Kind::Bytes { min, max }
        | Kind::Millis { min, max }
        | Kind::Minutes { min, max }) = key.kind
        else {
            continue;
        };
        for edge in [min, max] {
            let taken = settings().with(name, &edge.to_string());
            assert!(taken.is_ok(), "{name} = {edge}: {taken:?}");
        }
    }
    assert_eq!(options, 96);
}

#[test]
fn only_misspelt_variables_that_protect_data_stop_a_new_node() {
    let findings = |name, text| {
        let resolved = resolve(&sources(&[], &[(name, text)])).unwrap();
        (resolved.unmet.len(), resolved.warnings.len())
    };
    for name in [
        "CHRONIK_LOG_RETENTION",
        "CHRONIK_RETENTION_DAYS",
        "CHRONIK_LOG_RETENSION_MS",
        "CHRONIK_LOG_CLEANUP",
        "CHRONIK_ACL_ENABLED",
        "CHRONIK_SSL",
        "CHRONIK_ADMIN_TOKEN",
        "CHRONIK_PASSWORD",
        "CHRONIK_GOSSIP_KEYFILE",
        "CHRONIK_BIND_ADDRESS",
        "CHRONIK_CONSOLE_READONLY",
        "CHRONIC_LOG_RETENTION_MS",
        "chronik_security_profile",
    ] {
        assert_eq!(findings(name, "1"), (1, 0), "{name}");
    }
    assert_eq!(findings("CHRONIK_LOG_RETENTION", ""), (0, 1));
    assert_eq!(findings("CHRONIK_VERSION", "1"), (0, 1));
    assert_eq!(findings("CHRONIC_SSL_THING", "1"), (0, 0));
    assert_eq!(findings("CHRONIK_TLS_PORT", "tcp://10.0.0.1:9093"), (0, 0));
    assert_eq!(findings("CHRONIK_TLS_SERVICE_HOST", "10.0.0.1"), (0, 0));
    assert_eq!(findings("CHRONIK_SASL_PORT_9094_TCP_ADDR", "10.0.0.1"), (0, 0));
}
