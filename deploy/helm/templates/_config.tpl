{{/* The lines of chronik.toml, or nothing. A JSON string, number or boolean is also valid TOML. */}}
{{- define "chronik.config" }}
  {{- $settings := dict }}
  {{- $fixed := list "node_id" "discovery_srv" "bootstrap_expect" "data_dir" "kafka_port" "metrics_port" "http_hosts" "shards" }}
  {{- /* The probes and hooks depend on these. */}}
  {{- $fixed = concat $fixed (list "security_profile" "metrics_ssl_keystore_location") }}
  {{- $protocol := include "chronik.protocol" . }}
  {{- if ne $protocol "PLAINTEXT" }}
    {{- $_ := set $settings "listeners" (print $protocol "://:9092") }}
    {{- /* Such a listener does not serve the HTTP API, which the commands `backup` and `cluster` need. */}}
    {{- $_ := set $settings "admin_addr" "127.0.0.1" }}
    {{- $_ := set $settings "admin_port" 9094 }}
  {{- end }}
  {{- if .Values.tls.secret }}
    {{- $_ := set $settings "ssl_keystore_location" "/run/chronik/tls" }}
  {{- end }}
  {{- if (.Values.sasl).secret }}
    {{- $user := default "admin" .Values.sasl.superUser }}
    {{- $_ := set $settings "initial_user" $user }}
    {{- $_ := set $settings "initial_password_file" (print "/run/chronik/users/" $user) }}
    {{- $fixed = concat $fixed (list "listeners" "initial_user" "initial_password_file") }}
  {{- end }}
  {{- if include "chronik.externalAddresses" . | fromJsonArray }}
    {{- $_ := set $settings "listeners" (print $protocol "://:9092,EXTERNAL://:9095") }}
    {{- $_ := set $settings "listener_security_protocol_map" (printf "%s:%s,EXTERNAL:%s" $protocol $protocol $protocol) }}
    {{- $fixed = concat $fixed (list "listeners" "advertised_listeners" "listener_security_protocol_map") }}
  {{- end }}
  {{- if .Values.rackAwareness }}
    {{- $fixed = concat $fixed (list "rack" "broker_rack") }}
  {{- end }}
  {{- if .Values.tls.nodeSecret }}
    {{- $_ := set $settings "raft.ssl_keystore_location" "/run/chronik/node-tls" }}
    {{- $_ := set $settings "raft.ssl_truststore_location" "/run/chronik/node-tls/ca.crt" }}
  {{- end }}
  {{- if include "chronik.isStrict" . }}
    {{- include "chronik.checkStrict" . }}
    {{- $_ := set $settings "security_profile" "strict" }}
    {{- /* The metrics port and the schema registry use this keystore too. The check of `replicas` needs the admin port. */}}
    {{- $_ := set $settings "admin_ssl_keystore_location" "/run/chronik/tls" }}
    {{- $_ := unset $settings "admin_addr" }}
    {{- $fixed = concat $fixed (list "admin_addr" "admin_port" "admin_ssl_keystore_location" "listener_security_protocol_map") }}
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
  {{- range $key, $value := omit (default dict .Values.settings) "http_hosts" }}
    {{- if eq $key "security_profile" }}
      {{- fail "settings.security_profile would not adapt the probes and hooks: set securityProfile instead" }}
    {{- else if has $key $fixed }}
      {{- fail (printf "the chart determines settings.%s: remove it" $key) }}
    {{- end }}
    {{- $_ := set $settings $key $value }}
  {{- end }}
  {{- $hasHttpChoice := or $settings.admin_ssl_keystore_location (eq (toString $settings.http_plaintext_logins) "true") }}
  {{- if and .Values.schemaRegistry (eq $protocol "SASL_SSL") (not $hasHttpChoice) }}
    {{- fail "the schema registry would carry passwords in clear text: add the name localhost to the certificate in tls.secret, set settings.admin_ssl_keystore_location to /run/chronik/tls, and use https:// for the registry and for localhost:9094; or set settings.http_plaintext_logins to true" }}
  {{- end }}
  {{- if (.Values.sasl).secret }}
    {{- $_ := set $settings "super_users" (list (print "User:" $settings.initial_user) $settings.super_users | compact | join ";") }}
  {{- end }}
  {{- range .Values.extraEnvVars }}
    {{- $key := trimPrefix "CHRONIK_" .name | lower }}
    {{- if and (hasPrefix "CHRONIK_" .name) (has $key (append $fixed "config")) | or (has .name (list "POD_NAME" "POD_NAMESPACE")) }}
      {{- fail (printf "the chart determines %s: remove it from extraEnvVars" .name) }}
    {{- end }}
  {{- end }}
  {{- range $key, $value := $settings }}
    {{- printf "%s = %s\n" $key (toJson $value) }}
  {{- end }}
{{- end }}
