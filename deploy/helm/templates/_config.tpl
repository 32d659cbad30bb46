{{/* The lines of chronik.toml, or nothing. A JSON string, number or boolean is also valid TOML. */}}
{{- define "chronik.config" }}
  {{- $settings := dict }}
  {{- if .Values.tls.secret }}
    {{- $_ := set $settings "listeners" "SSL://:9092" }}
    {{- $_ := set $settings "ssl_keystore_location" "/run/chronik/tls" }}
    {{- /* A TLS listener does not serve the HTTP API, which the commands `backup` and `cluster` need. */}}
    {{- $_ := set $settings "admin_addr" "127.0.0.1" }}
    {{- $_ := set $settings "admin_port" 9094 }}
  {{- end }}
  {{- if .Values.tls.nodeSecret }}
    {{- $_ := set $settings "raft.ssl_keystore_location" "/run/chronik/node-tls" }}
    {{- $_ := set $settings "raft.ssl_truststore_location" "/run/chronik/node-tls/ca.crt" }}
  {{- end }}
  {{- if .Values.schemaRegistry }}
    {{- $_ := set $settings "schema_registry_addr" "0.0.0.0" }}
    {{- $_ := set $settings "schema_registry_port" 8081 }}
  {{- end }}
  {{- with .Values.bucket }}
    {{- if .name }}
      {{- $_ := set $settings "object_store.bucket" .name }}
      {{- range $key, $value := pick . "backend" "endpoint" "region" "prefix" }}
        {{- if $value }}{{ $_ := set $settings (print "object_store." $key) $value }}{{ end }}
      {{- end }}
    {{- else if or .endpoint .region .prefix .credentialsSecret (ne .backend "s3") }}
      {{- fail "bucket.name is empty, so nothing would be backed up: set it, or remove the other bucket values" }}
    {{- end }}
  {{- end }}
  {{- $fixed := list "node_id" "discovery_srv" "bootstrap_expect" "data_dir" "kafka_port" "metrics_port" "http_hosts" "shards" }}
  {{- range $key, $value := .Values.settings }}
    {{- if has $key $fixed }}
      {{- fail (printf "the chart determines settings.%s: remove it" $key) }}
    {{- end }}
    {{- $_ := set $settings $key $value }}
  {{- end }}
  {{- range $key, $value := $settings }}
    {{- printf "%s = %s\n" $key (toJson $value) }}
  {{- end }}
{{- end }}
