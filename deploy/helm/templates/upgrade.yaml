{{- /* The checks before an upgrade. `lookup` finds nothing in `helm template`, and a rollback renders nothing. */}}
{{- $app := include "chronik.name" . }}
{{- $live := dict }}
{{- if and .Release.IsUpgrade (not .Values.forceUpgrade) }}
  {{- $live = lookup "apps/v1" "StatefulSet" .Release.Namespace $app }}
{{- end }}
{{- if $live }}
{{- $ready := int $live.status.readyReplicas }}
{{- $staying := min $live.spec.replicas .Values.replicas }}
{{- /* An upgrade may be the remedy if no pod is ready, or if the last one has not been rolled out. */}}
{{- if and (gt $ready 0) (lt $ready $staying) (eq (int $live.status.updatedReplicas) (int $live.status.replicas)) }}
  {{- fail (printf "only %d of %d pods are ready, and an upgrade would stop another: repair them first, or set forceUpgrade=true" $ready $staying) }}
{{- end }}
{{- /* The check meets the running pods, whose profile may differ from the new one. Only strict pods have HTTPS probes. */}}
{{- $probe := (first $live.spec.template.spec.containers).livenessProbe }}
{{- $signsIn := and (eq (toString (($probe).httpGet).scheme) "HTTPS") (.Values.sasl).secret }}
{{- with untilStep (int .Values.replicas) (int $live.spec.replicas) 1 }}
{{- /* Helm reports only the name of a failed hook, so the name says what is wrong. The pod's log has the remedy. */}}
{{- $name := print (trunc 36 $app) "-replicas-keeps-all-members" }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "chronik.metadata" (list $ (dict "name" $name "annotations" $hook)) | trim | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata: {{- include "chronik.metadata" (list $ (dict "isPod" true "labels" (dict "app" (print $app "-check")))) | trim | nindent 6 }}
    spec:
      {{- include "chronik.pod" $ | nindent 6 }}
      {{- with ($.Values.affinity).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "chronik.container" $ | nindent 10 }}
          command: [bash, -c, {{ print ($.Files.Get "sign-in.sh") ($.Files.Get "check-removed.bash") | toJson }}, check]
          args:
            {{- range . }}
            - {{ printf "%s-%d.%s.%s.svc" $app . $app $.Release.Namespace | toJson }}
            {{- end }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: "1", memory: 128Mi}
          {{- if $signsIn }}
          env: {{- include "chronik.signIn.env" $ | nindent 12 }}
      {{- include "chronik.signIn.volumes" $ | trimPrefix "\n" | nindent 6 }}
          {{- end }}
{{- end }}
{{- end }}
