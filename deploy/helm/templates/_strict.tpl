{{/* "true" under the strict security profile, and otherwise nothing. */}}
{{- define "chronik.isStrict" }}
  {{- if eq (toString .Values.securityProfile) "strict" }}true{{ end }}
{{- end }}

{{/* The user as whom the ServiceMonitor signs in, or nothing. */}}
{{- define "chronik.monitorUser" }}
  {{- if and (include "chronik.isStrict" .) .Values.serviceMonitor.enabled }}
    {{- default "prometheus" .Values.serviceMonitor.user }}
  {{- end }}
{{- end }}

{{/* Fails if the values do not fit the strict profile. */}}
{{- define "chronik.checkStrict" }}
  {{- range $value, $secret := dict "tls.secret" .Values.tls.secret "tls.nodeSecret" .Values.tls.nodeSecret "sasl.secret" (.Values.sasl).secret }}
    {{- if not $secret }}{{ fail (printf "securityProfile is strict, which needs %s: set it" $value) }}{{ end }}
  {{- end }}
  {{- $settings := deepCopy (default dict .Values.settings) }}
  {{- range .Values.extraEnvVars }}
    {{- if hasPrefix "CHRONIK_" .name }}{{ $_ := set $settings (trimPrefix "CHRONIK_" .name | lower) (default "" .value) }}{{ end }}
  {{- end }}
  {{- $open := dict "acls_enabled" "(?i)^(false|no?|off|disabled|0)$" "allow_everyone_if_no_acl_found" "(?i)^(true|y(es)?|on|enabled|1)$" "super_users" `(^|;)\s*User:ANONYMOUS\s*(;|$)` }}
  {{- range $key, $pattern := $open }}
    {{- if get $settings $key | toString | regexMatch $pattern }}
      {{- fail (printf "securityProfile is strict, and the brokers would not start with %s = %v: change or remove that setting" $key (get $settings $key)) }}
    {{- end }}
  {{- end }}
  {{- /* A running cluster keeps its name. `lookup` finds nothing in `helm template`. */}}
  {{- if .Release.IsInstall }}
    {{- $pem := lookup "v1" "Secret" .Release.Namespace .Values.tls.nodeSecret | dig "data" "tls.crt" "" | b64dec }}
    {{- $certificate := regexFind "BEGIN CERTIFICATE-----[^-]*" $pem | trimPrefix "BEGIN CERTIFICATE-----" | nospace | b64dec }}
    {{- /* In DER, a DNS name has the tag 0x82 and its length before it. */}}
    {{- if contains "\x82\x15node.chronik.internal" $certificate }}
      {{- fail "the certificate in tls.nodeSecret has the name node.chronik.internal, so the nodes of other clusters with this CA could join: issue one with a name of its own, such as orders-prod.chronik.internal" }}
    {{- end }}
  {{- end }}
{{- end }}
