{{- if (.Values.sasl).secret }}
{{- $settings := default dict .Values.settings }}
{{- if not (or .Values.tls.nodeSecret (eq (get $settings "raft.trusted_network" | toString) "true")) }}
  {{- fail "the Raft port would bypass sasl.secret: set tls.nodeSecret, or restrict port 9093 with a NetworkPolicy and set raft.trusted_network in settings" }}
{{- end }}
{{- $app := include "chronik.name" . }}
{{- /* A Job is immutable, so each upgrade gets a new one. As a hook, it would run only once a parent chart's pods are ready, which may need its users. */}}
{{- $hash := list .Release.Revision .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "chronik.metadata" (list $ (dict "name" (printf "%s-users-%s" (trunc 48 $app) $hash))) | trim | nindent 2 }}
spec:
  # The brokers may still be starting, or in a rolling restart.
  backoffLimit: 30
  template:
    {{- /* The brokers' Service and disruption budget must not select this pod. */}}
    metadata: {{- include "chronik.metadata" (list $ (dict "isPod" true "labels" (dict "app" (print $app "-users")))) | trim | nindent 6 }}
    spec:
      {{- include "chronik.pod" . | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      restartPolicy: OnFailure
      containers:
        - name: users
          {{- include "chronik.container" . | nindent 10 }}
          command: [sh, -c, {{ print (.Files.Get "sign-in.sh") (.Files.Get "create-users.sh") | toJson }}]
          env:
            - {name: CHRONIK_BOOTSTRAP_SERVER, value: {{ printf "%s.%s.svc:9092" $app .Release.Namespace | toJson }}}
            {{- include "chronik.signIn.env" . | nindent 12 }}
            {{- with include "chronik.monitorUser" . }}
            - {name: MONITOR_USER, value: {{ toJson . }}}
            {{- end }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: "1", memory: 128Mi}
      {{- include "chronik.signIn.volumes" . | trimPrefix "\n" | nindent 6 }}
{{- else if (.Values.sasl).superUser }}
  {{- fail "sasl.secret is empty, so clients would not be authenticated: set it, or remove sasl.superUser" }}
{{- end }}
