//! Lag in seconds, the heaviest clients, the short form of the metrics, and `bench report`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::time::{SystemTime, UNIX_EPOCH};

use net::builder::BatchBuilder;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

use crate::cluster::growing::{command, succeeds};
use crate::hostile::{create, produce};
use crate::metrics::{commit_to, scrape, used, value};
use crate::support::http::get;
use crate::support::wire::Wire;
use crate::support::{eventually, Broker, TIMEOUT};

fn json_of(broker: &Broker, line: &str) -> Value {
    let said = succeeds(broker.port(), &format!("{line} --output json"));
    serde_json::from_str(said.lines().next().unwrap()).unwrap()
}

#[test]
fn the_lag_is_the_age_of_the_first_uncommitted_record_and_zero_at_the_end() {
    let mut broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "aged", &[]);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    for hours in [3, 2, 1] {
        let batch =
            BatchBuilder::new().record(now_ms - hours * 3_600_000, None, Some(b"old")).build();
        assert_eq!(produce(&mut wire, "aged", batch.unwrap().bytes.into()).0, 0);
    }
    commit_to(&mut wire, "behind", "aged", 1);
    commit_to(&mut wire, "done", "aged", 3);
    // The records are then only on disk.
    assert!(broker.terminate().success());
    broker.restart();
    for (group, expected) in [("behind", 7_200.0..=9_000.0), ("done", 0.0..=0.0)] {
        let lag = || value(&scrape(&broker), "chronik_consumer_lag_seconds", &[group]);
        eventually("the lag is measured", || lag().is_some());
        assert!(expected.contains(&lag().unwrap()), "{group}: {:?}", lag());
        let described = json_of(&broker, &format!("group describe {group}"));
        assert!(
            expected.contains(&described["partitions"][0]["lag_seconds"].as_f64().unwrap()),
            "{described}"
        );
    }
}

#[test]
fn the_heaviest_client_is_named_as_text_and_the_others_are_summed() {
    let (broker, _) = used(&["--metrics-clients-max", "1", "--shards", "2"]);
    succeeds(broker.port(), "quota set --default-client-id --producer-byte-rate 80000");
    let id = "a\"b\n\u{1b}[2J";
    let producer: BaseProducer = rdkafka::ClientConfig::new()
        .set("bootstrap.servers", broker.address())
        .set("client.id", id)
        .create()
        .unwrap();
    producer.send(BaseRecord::<(), [u8]>::to("counted").payload(&vec![7; 900_000])).unwrap();
    producer.flush(TIMEOUT).unwrap();
    let text = scrape(&broker);
    let heavy = [r#"user="ANONYMOUS",client_id="a\"b\n\\u{1b}[2J""#];
    assert!(value(&text, "chronik_client_bytes_in_total", &heavy) > Some(900_000.0), "{text}");
    assert!(value(&text, "chronik_client_throttled_seconds_total", &heavy) > Some(1.0));
    assert!(value(&text, "chronik_client_software_connections", &["librdkafka"]) >= Some(1.0));
    assert_eq!(text.matches("\nchronik_client_requests_total{").count(), 2);
    assert_eq!(json_of(&broker, "cluster clients --sort in")["clients"][0]["client_id"], id);
    assert!(!succeeds(broker.port(), "cluster clients").contains('\u{1b}'));
    let errors = || value(&scrape(&broker), "chronik_client_errors_total", &["(other)"]).unwrap();
    let before = errors();
    assert_eq!(crate::bombs::offset_at(&mut Wire::connect(broker.port()), "absent", -1).0, 3);
    assert_eq!(errors(), before + 1.0);
}

#[test]
fn the_short_form_has_no_series_of_partitions_and_all_forms_can_be_compressed() {
    let (broker, _) = used(&[]);
    let short = get(broker.port(), "/metrics/topics").body;
    assert_eq!(value(&short, "chronik_topic_records_in_total", &["counted"]), Some(6.0));
    assert_eq!(
        short.lines().find(|line| line.contains("partition=") && !line.contains("__meta")),
        None
    );
    for (path, line) in [
        ("", "cluster_size 1"),
        ("/topics", "cluster_size 1"),
        (
            "/kafka-exporter",
            r#"kafka_consumergroup_lag{consumergroup="readers",partition="0",topic="counted"} 4"#,
        ),
    ] {
        let mut stream = TcpStream::connect(broker.address()).unwrap();
        write!(
            stream,
            "GET /metrics{path} HTTP/1.1\r\nAccept-Encoding: br, gzip\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        let (head, body) = response
            .split_at(response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4);
        assert!(String::from_utf8_lossy(head).contains("content-encoding: gzip"));
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(body)).unwrap();
        assert!(text.lines().any(|found| found == line), "{text}");
    }
}

#[test]
fn a_report_measures_two_clusters_and_leaves_nothing_behind() {
    let files = tempfile::tempdir().unwrap();
    let [page, token, disk] = ["report.html", "token", "<b>disk"]
        .map(|name| files.path().join(name).display().to_string());
    std::fs::write(&token, "a-token-of-the-administrator").unwrap();
    std::fs::set_permissions(&token, PermissionsExt::from_mode(0o600)).unwrap();
    std::fs::create_dir(&disk).unwrap();
    let first = Broker::start_with(&["--more-data-dirs", &disk]);
    let second = Broker::start_with(&["--admin-token-file", &token]);
    let flags = "bench report --duration 1s --max-bytes 16MiB";
    let report = json_of(&first, &format!("{flags} --compare {} --html {page}", second.address()));
    assert!(report["hardware"]["disks"][1]["bytes_per_second"].as_f64() > Some(0.0), "{report}");
    assert!(report["series"][1]["points"][3]["p99_ms"].as_f64() > Some(0.0), "{report}");
    let tool = report["series"][1]["commands"][1].as_str().unwrap();
    assert!(tool.contains(&format!(":{} acks=all", second.port())), "{tool}");
    let page = std::fs::read_to_string(page).unwrap();
    assert!(
        page.contains("&lt;b&gt;disk") && page.contains("<svg") && !page.contains("NaN"),
        "{page}"
    );
    for broker in [&first, &second] {
        assert!(!succeeds(broker.port(), "topic list").contains("chronik-bench"));
        assert!(!broker.data_dir().join("hardware-test").exists());
    }
    let (has_run, said) = command(second.port(), flags);
    assert!(!has_run && said.contains("admin token") && said.contains("--no-hardware"), "{said}");
}
