{{- /* The comments in deploy/kubernetes/chronik.yaml explain these objects. Text from the values goes through toJson or toYaml. */}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
  {{- fail "the release name becomes the Service name: use up to 52 lowercase letters, digits and hyphens, and start with a letter" }}
{{- end }}
{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.bootstrapExpect)) }}
  {{- fail "replicas is below bootstrapExpect, so the cluster would never bootstrap: set both to the initial number of pods" }}
{{- end }}
{{- $name := toJson .Release.Name }}
{{- $config := include "chronik.config" . }}
{{- $service := print .Release.Name ".$(POD_NAMESPACE).svc" }}
{{- $hosts := list (print "$(POD_NAME)." $service ".cluster.local") }}
{{- if .Values.schemaRegistry }}
  {{- $hosts = concat $hosts (list .Release.Name $service (print $service ".cluster.local")) }}
{{- end }}
{{- $volumes := list }}
{{- if $config }}
  {{- $volumes = append $volumes (dict "name" "config" "configMap" (dict "name" .Release.Name)) }}
{{- end }}
{{- range $volume, $secret := dict "tls" .Values.tls.secret "node-tls" .Values.tls.nodeSecret "files" .Values.filesSecret }}
  {{- if $secret }}{{ $volumes = append $volumes (dict "name" $volume "secret" (dict "secretName" $secret)) }}{{ end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: kafka, port: 9092}
    - {name: chronik-raft, port: 9093}
    - {name: metrics, port: 9404}
    {{- if .Values.schemaRegistry }}
    - {name: schemas, port: 8081}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 20
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
      {{- if $config }}
      # A change of the settings causes a rolling restart.
      annotations: {checksum/config: {{ sha256sum $config | toJson }}}
      {{- end }}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- range $key, $value := pick .Values "imagePullSecrets" "serviceAccountName" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {{ toJson .Values.seccompProfile }}
      affinity:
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
      containers:
        - name: chronik
          image: {{ toJson .Values.image }}
          args: [standalone]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: CHRONIK_DISCOVERY_SRV, value: {{ .Release.Name }}.$(POD_NAMESPACE).svc}
            - {name: CHRONIK_BOOTSTRAP_EXPECT, value: {{ quote .Values.bootstrapExpect }}}
            - {name: CHRONIK_DATA_DIR, value: /data}
            - {name: CHRONIK_METRICS_PORT, value: "9404"}
            - {name: CHRONIK_HTTP_HOSTS, value: {{ join "," $hosts | toJson }}}
            - name: CHRONIK_SHARDS
              valueFrom: {resourceFieldRef: {resource: requests.cpu}}
            {{- if $config }}
            - {name: CHRONIK_CONFIG, value: /run/chronik/config/chronik.toml}
            {{- end }}
          {{- with .Values.bucket.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ toJson . }}}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: chronik-raft, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /health/synced, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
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
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
data: {{- dict "chronik.toml" $config | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (dict) (.Values.serviceMonitor.labels | default dict) (dict "app" .Release.Name) | toJson }}
spec:
  selector:
    matchLabels: {app: {{ $name }}}
  endpoints:
    - port: metrics
      interval: {{ toJson .Values.serviceMonitor.interval }}
      # The alert rules and dashboards need one job per cluster, with a name that starts with `chronik`.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ printf "chronik/%s/%s" .Release.Namespace .Release.Name | toJson }}}
{{- end }}
