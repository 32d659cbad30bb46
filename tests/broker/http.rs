//! Health on the Kafka port, and requests that are not served there.

use crate::support::http::{get, request, request_with};
use crate::support::wire::Wire;
use crate::support::{eventually, Broker};

#[test]
fn health_is_served_on_the_kafka_port() {
    let broker = Broker::start();
    for path in ["/health", "/health/live", "/health/ready", "/health/synced"] {
        let response = get(broker.port(), path);
        assert_eq!(response.status, 200, "{path}: {}", response.body);
    }
    assert_eq!(get(broker.port(), "/nothing").status, 404);
    assert_eq!(request(broker.port(), "POST", "/health").status, 405);
}

fn admin_port(broker: &Broker) -> u16 {
    broker.wait_for_line("metrics     http://localhost:");
    let log = broker.log();
    let (_, after) = log.split_once("metrics     http://localhost:").unwrap();
    after.split('/').next().unwrap().parse().unwrap()
}

#[test]
fn an_admin_port_serves_http_alone_and_the_kafka_port_can_be_told_not_to() {
    let broker = Broker::start_with(&["--admin-port", "0", "--http-on-kafka-port", "false"]);
    let admin = admin_port(&broker);
    assert_ne!(admin, broker.port());
    assert_eq!(get(admin, "/health/ready").status, 200);
    assert!(get(admin, "/metrics").body.contains("cluster_size 1\n"));
    let mut http = Wire::connect(broker.port());
    http.send_raw(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
    http.assert_closed("HTTP where it is switched off");
}

/// Prometheus and probes use the name of a service.
#[test]
fn metrics_and_health_respond_under_any_name_unless_names_are_listed() {
    let broker = Broker::start();
    let status = |path| request_with(broker.port(), "GET", path, "Host: kafka:9092\r\n").status;
    assert_eq!(["/metrics", "/health", "/health/live", "/health/ready"].map(status), [200; 4]);
    assert_eq!(["/cluster/status", "/"].map(status), [421; 2]);
}

#[test]
fn a_full_disk_fails_the_health_check_and_leaves_the_node_ready() {
    let broker = Broker::start_with(&["--disk-reserve-bytes", "1000TiB"]);
    eventually("the health check fails", || get(broker.port(), "/health").status == 503);
    assert!(get(broker.port(), "/health").body.contains("the disk is full"));
    assert_eq!(get(broker.port(), "/health/ready").status, 200);
}

/// Any other host name may be that of a web page that uses DNS rebinding.
#[test]
fn unknown_host_names_are_refused_and_pages_can_only_read() {
    let own = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let flags =
        ["--advertised-addr", "localhost", "--http-hosts", "metrics.example, other.example"];
    let broker = Broker::start_with(&flags);
    let status = |method: &str, headers: &str| {
        request_with(broker.port(), method, "/health/live", headers).status
    };
    for host in ["127.0.0.1:9092", "[::1]", "localhost", own.trim(), "other.example:80"] {
        assert_eq!(status("GET", &format!("Host: {host}\r\n")), 200, "{host}");
    }
    assert_eq!(status("GET", "Host: evil.example:9092\r\n"), 421);
    let page = "Host: localhost\r\nOrigin: http://evil.example\r\n";
    assert_eq!((status("GET", page), status("POST", page)), (200, 403));
}
