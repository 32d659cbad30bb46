{{- /* The comments in deploy/kubernetes/chronik.yaml explain these objects. Text from the values goes through toJson or toYaml. */}}
{{- $app := include "chronik.name" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $app) }}
  {{- fail "the release name or fullnameOverride becomes the Service name: use up to 52 lowercase letters, digits and hyphens, and start with a letter" }}
{{- end }}
{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.bootstrapExpect)) }}
  {{- fail "replicas is below bootstrapExpect, so the cluster would never bootstrap: set both to the initial number of pods" }}
{{- end }}
{{- $name := toJson $app }}
{{- $config := include "chronik.config" . }}
{{- $external := include "chronik.externalAddresses" . | fromJsonArray }}
{{- $isStrict := include "chronik.isStrict" . }}
{{- $scheme := $isStrict | empty | ternary "" ", scheme: HTTPS" }}
{{- $service := print $app ".$(POD_NAMESPACE).svc" }}
{{- $hosts := list (print "$(POD_NAME)." $service ".cluster.local") }}
{{- if $isStrict }}{{ $hosts = append $hosts (print "$(POD_NAME)." $service) }}{{ end }}
{{- if or .Values.schemaRegistry $isStrict }}
  {{- $hosts = concat $hosts (list $app (print $app ".$(POD_NAMESPACE)") $service (print $service ".cluster.local")) }}
{{- end }}
{{- with (.Values.settings).http_hosts }}{{ $hosts = append $hosts . }}{{ end }}
{{- $annotations := deepCopy (default dict .Values.podAnnotations) }}
{{- $envFrom := default list .Values.extraEnvFrom }}
{{- with .Values.bucket.credentialsSecret }}{{ $envFrom = prepend $envFrom (dict "secretRef" (dict "name" .)) }}{{ end }}
{{- $wait := kindIs "invalid" .Values.stopWaitSeconds | ternary 600 .Values.stopWaitSeconds | int }}
{{- $volumes := list }}
{{- if $config }}
  {{- /* A change of the settings causes a rolling restart. */}}
  {{- $advertised := default (.Values.externalAccess).domain (.Values.externalAccess).addresses | join "," }}
  {{- $_ := set $annotations "checksum/config" (print $config $advertised | sha256sum) }}
  {{- $volumes = append $volumes (dict "name" "config" "configMap" (dict "name" $app)) }}
{{- end }}
{{- range $volume, $secret := dict "tls" .Values.tls.secret "node-tls" .Values.tls.nodeSecret "files" .Values.filesSecret "users" (.Values.sasl).secret }}
  {{- if $secret }}{{ $volumes = append $volumes (dict "name" $volume "secret" (dict "secretName" $secret)) }}{{ end }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "chronik.metadata" (list $ dict) | trim | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: kafka, port: 9092}
    - {name: chronik-raft, port: 9093}
    - {name: metrics, port: 9404}
    {{- if $isStrict }}
    - {name: admin, port: 9094}
    {{- end }}
    {{- if .Values.schemaRegistry }}
    - {name: schemas, port: 8081}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "chronik.metadata" (list $ dict) | trim | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "chronik.metadata" (list $ dict) | trim | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 20
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata: {{- include "chronik.metadata" (list $ (dict "isPod" true "labels" .Values.podLabels "annotations" $annotations)) | trim | nindent 6 }}
    spec:
      {{- include "chronik.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $wait 30 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      affinity:
        {{- range $key, $value := .Values.affinity }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}
        {{- if not (hasKey (default dict .Values.affinity) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $name }}}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app: {{ $name }}}
        {{- end }}
      containers:
        - name: chronik
          {{- include "chronik.container" . | nindent 10 }}
          {{- if .Values.rackAwareness }}
          command:
            - sh
            - -c
            - |
              : "${CHRONIK_RACK:?the pod has no label topology.kubernetes.io/zone. Use Kubernetes 1.35 or later and label its nodes, or disable rackAwareness}"
              exec chronik-server "$0"
          {{- end }}
          args: [standalone]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: CHRONIK_DISCOVERY_SRV, value: {{ $app }}.$(POD_NAMESPACE).svc}
            - {name: CHRONIK_BOOTSTRAP_EXPECT, value: {{ quote .Values.bootstrapExpect }}}
            - {name: CHRONIK_DATA_DIR, value: /data}
            - {name: CHRONIK_METRICS_PORT, value: "9404"}
            - {name: CHRONIK_HTTP_HOSTS, value: {{ join "," $hosts | toJson }}}
            - name: CHRONIK_SHARDS
              valueFrom: {resourceFieldRef: {resource: requests.cpu}}
            {{- if $config }}
            - {name: CHRONIK_CONFIG, value: /run/chronik/config/{{ if $external }}$(POD_NAME){{ else }}chronik{{ end }}.toml}
            {{- end }}
            {{- if .Values.rackAwareness }}
            - name: CHRONIK_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          {{- with $envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: chronik-raft, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
            {{- if $external }}
            - {name: external, containerPort: 9095}
            {{- end }}
          livenessProbe:
            httpGet: {path: /health/live, port: metrics{{ $scheme }}}
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: "/health/synced?current=true", port: metrics{{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    {{- if $isStrict }}
                    while [ $SECONDS -lt "$0" ] && kill -USR1 1 && sleep 1; do
                      chronik-server doctor --stoppable
                      [ $? = 1 ] || break
                    done
                    {{- else }}
                    while [ $SECONDS -lt "$0" ] && kill -USR1 1 && sleep 1 && exec 3<>/dev/tcp/127.0.0.1/9404; do
                      printf 'GET /health/stoppable HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n' >&3
                      read -rt 20 _ status _ <&3 && [ "$status" = 409 ] || break
                    done
                    {{- end }}
                  - {{ quote $wait }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- range $volumes }}
            - {name: {{ .name }}, mountPath: /run/chronik/{{ .name }}, readOnly: true}
            {{- end }}
      {{- with $volumes }}
      volumes: {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app: {{ $name }}}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests:
            storage: {{ toJson .Values.storage.size }}
{{- if $config }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "chronik.metadata" (list $ dict) | trim | nindent 2 }}
{{- $files := dict "chronik.toml" $config }}
{{- range $ordinal, $address := $external }}
  {{- $_ := set $files (printf "%s-%d.toml" $app $ordinal) (printf "%sadvertised_listeners = \"EXTERNAL://%s\"\n" $config $address) }}
{{- end }}
data: {{- toYaml $files | nindent 2 }}
{{- end }}
{{- with include "chronik.monitorUser" . }}
---
# A ServiceMonitor takes even the name of its user only from a Secret.
apiVersion: v1
kind: Secret
metadata: {{- include "chronik.metadata" (list $ (dict "name" (print $app "-monitor-user"))) | trim | nindent 2 }}
data: {username: {{ b64enc . | toJson }}}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "chronik.metadata" (list $ (dict "labels" .Values.serviceMonitor.labels)) | trim | nindent 2 }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  endpoints:
    - port: metrics
      interval: {{ toJson .Values.serviceMonitor.interval }}
      {{- with include "chronik.monitorUser" . }}
      scheme: https
      tlsConfig:
        serverName: {{ printf "%s.%s.svc" $app $.Release.Namespace | toJson }}
        ca: {secret: {name: {{ toJson $.Values.tls.secret }}, key: ca.crt}}
      basicAuth:
        username: {name: {{ $app }}-monitor-user, key: username}
        password: {name: {{ toJson $.Values.sasl.secret }}, key: {{ toJson . }}}
      {{- end }}
      # The alert rules and dashboards need one job per cluster, with a name that starts with `chronik`.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ printf "chronik/%s/%s" .Release.Namespace $app | toJson }}}
{{- end }}
