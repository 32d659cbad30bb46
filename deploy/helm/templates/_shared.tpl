{{/* The name of the objects. The names of the volumes derive from it, so it must never change. */}}
{{- define "chronik.name" }}
  {{- .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* An object's metadata. Takes the root context and a dict of name, labels and annotations. */}}
{{- define "chronik.metadata" }}
  {{- $root := first . }}
  {{- $own := last . }}
  {{- $name := include "chronik.name" $root }}
  {{- $labels := mergeOverwrite (dict "app" $name) (default dict $root.Values.commonLabels) (default dict $own.labels) }}
  {{- $metadata := dict "labels" $labels }}
  {{- if not $own.isPod }}{{ $_ := set $metadata "name" (default $name $own.name) }}{{ end }}
  {{- with mergeOverwrite (dict) (default dict $root.Values.commonAnnotations) (default dict $own.annotations) }}
    {{- $_ := set $metadata "annotations" . }}
  {{- end }}
  {{- /* The name comes first, where people look for it. */}}
  {{- range $key := list "name" "labels" "annotations" }}
    {{- with get $metadata $key }}{{ printf "\n%s: %s" $key (toJson .) }}{{ end }}
  {{- end }}
{{- end }}

{{/* Takes two dicts. The keys of the second replace those of the first, and "" removes a key. */}}
{{- define "chronik.overlay" }}
  {{- $result := first . }}
  {{- range $key, $value := last . }}
    {{- $_ := set $result $key $value }}
    {{- if eq (toJson $value) `""` }}{{ $_ := unset $result $key }}{{ end }}
  {{- end }}
  {{- toJson $result }}
{{- end }}

{{/* What the specifications of all pods have in common. */}}
{{- define "chronik.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
  {{- range $key, $value := pick .Values "imagePullSecrets" "serviceAccountName" "nodeSelector" "tolerations" "priorityClassName" }}
    {{- if $value }}
{{ $key }}: {{ toJson $value }}
    {{- end }}
  {{- end }}
  {{- $context := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 }}
  {{- $_ := set $context "fsGroupChangePolicy" "OnRootMismatch" }}
  {{- $_ := set $context "seccompProfile" .Values.seccompProfile }}
securityContext: {{ include "chronik.overlay" (list $context .Values.podSecurityContext) }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "chronik.container" -}}
image: {{ toJson .Values.image }}
  {{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "chronik.overlay" (list $context .Values.containerSecurityContext) }}
{{- end }}

{{/* The security protocol of the Kafka listeners. */}}
{{- define "chronik.protocol" }}
  {{- if (.Values.sasl).secret }}SASL_{{ end }}{{ if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Each pod's external HOST:PORT as a JSON list, which is empty without external access. */}}
{{- define "chronik.externalAddresses" }}
  {{- $external := default dict .Values.externalAccess }}
  {{- $addresses := list }}
  {{- range $ordinal := until (int .Values.replicas) }}
    {{- if $external.domain }}
      {{- $addresses = append $addresses (printf "%s-%d.%s:9092" (include "chronik.name" $) $ordinal $external.domain) }}
    {{- else if lt $ordinal (len (default list $external.addresses)) }}
      {{- $addresses = append $addresses (index $external.addresses $ordinal) }}
    {{- else if $external.addresses }}
      {{- fail "externalAccess.addresses has fewer entries than replicas: give each pod its own address" }}
    {{- end }}
  {{- end }}
  {{- toJson $addresses }}
{{- end }}

{{/* The variables of sign-in.sh. */}}
{{- define "chronik.signIn.env" }}
  {{- $enabled := default "SCRAM-SHA-512" (.Values.settings).sasl_enabled_mechanisms | toString | upper }}
  {{- $mechanisms := regexFindAll "SCRAM-SHA-(256|512)|PLAIN" $enabled -1 | join " " -}}
- {name: PROTOCOL, value: {{ include "chronik.protocol" . }}}
- {name: MECHANISMS, value: {{ required "sasl.secret needs SCRAM or PLAIN in settings.sasl_enabled_mechanisms" $mechanisms }}}
- {name: SUPER_USER, value: {{ default "admin" .Values.sasl.superUser | toJson }}}
{{- end }}

{{/* The files of sign-in.sh. This ends the only container of a pod, and has the indentation of the pod's fields. */}}
{{- define "chronik.signIn.volumes" }}
    volumeMounts:
      - {name: users, mountPath: /run/chronik/users, readOnly: true}
      {{- if .Values.tls.secret }}
      - {name: trust, mountPath: /run/chronik/trust, readOnly: true}
      {{- end }}
volumes:
  - {name: users, secret: {secretName: {{ toJson .Values.sasl.secret }}}}
  {{- with .Values.tls.secret }}
  - {name: trust, secret: {secretName: {{ toJson . }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
  {{- end }}
{{- end }}
