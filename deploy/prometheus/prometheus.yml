# Prometheus for a Chronik cluster. Each cluster is a job of its own, whose name begins with `chronik`: the alert
# rules and dashboards tell clusters apart by it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - chronik.rules.yml

scrape_configs:
  - job_name: chronik
    # With `security_profile = "strict"`, every job needs the five lines below, and a user who may describe the cluster.
    # The metrics port does not accept the admin token.
    #   chronik-server user create prometheus --password-file chronik.password
    #   chronik-server acl create --principal prometheus --operation describe --cluster
    # If the certificate lacks the names of the targets, as with service records, add `server_name` to `tls_config`.
    # scheme: https
    # tls_config: {ca_file: chronik-ca.pem}
    # basic_auth:
    #   username: prometheus
    #   password_file: chronik.password
    static_configs:
      # Each broker, with `metrics_port = 9404`. If `http_hosts` is set, it must list these names.
      - targets:
          - node1.example.com:9404
          - node2.example.com:9404
          - node3.example.com:9404

  # In Kubernetes, instead of the list above: every pod behind the service `chronik` in the namespace `kafka`.
  # - job_name: chronik
  #   dns_sd_configs:
  #     - names: [_metrics._tcp.chronik.kafka.svc.cluster.local]

  # # For dashboards and alerts that were written for kafka_exporter. Only the controller reports these series.
  # # The timestamps and the fixed `instance` let them continue when it changes. Give each cluster its own name there.
  # - job_name: kafka-exporter
  #   metrics_path: /metrics/kafka-exporter
  #   params:
  #     timestamps: ["true"]
  #   metric_relabel_configs:
  #     - {target_label: instance, replacement: chronik}
  #   static_configs:
  #     - targets: [node1.example.com:9404, node2.example.com:9404, node3.example.com:9404]

  # # The metrics that clients push, once there is a subscription.
  # - job_name: kafka-clients
  #   metrics_path: /metrics/clients
  #   static_configs:
  #     - targets: [node1.example.com:9404, node2.example.com:9404, node3.example.com:9404]
