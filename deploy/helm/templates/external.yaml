{{- /* One Service for each pod, because a client must reach the leader of each partition. */}}
{{- $external := default dict .Values.externalAccess }}
{{- $addresses := include "chronik.externalAddresses" . | fromJsonArray }}
{{- $type := default "LoadBalancer" $external.type }}
{{- $isSecure := and .Values.tls.secret (or (.Values.sasl).secret (eq (toString (.Values.settings).ssl_client_auth) "required")) }}
{{- if and $external.domain $external.addresses }}
  {{- fail "set either externalAccess.domain or externalAccess.addresses" }}
{{- else if and (eq $type "NodePort") (not $external.addresses) }}
  {{- fail "the type NodePort needs externalAccess.addresses, with a different port for each pod" }}
{{- else if and (not $addresses) (or $external.type $external.annotations $external.sourceRanges) }}
  {{- fail "no pod has an external address: set externalAccess.domain or externalAccess.addresses" }}
{{- else if and $external.sourceRanges (ne $type "LoadBalancer") }}
  {{- fail "externalAccess.sourceRanges restricts only the type LoadBalancer: remove it" }}
{{- else if and $addresses (eq $type "LoadBalancer") (not $isSecure) (not $external.sourceRanges) }}
  {{- fail "the load balancers may be public: set both tls.secret and sasl.secret, or set externalAccess.sourceRanges" }}
{{- end }}
{{- $app := include "chronik.name" . }}
{{- $ports := list }}
{{- range $ordinal, $address := $addresses }}
  {{- $pod := printf "%s-%d" $app $ordinal }}
  {{- $port := splitList ":" $address | last | atoi }}
  {{- if or (gt $port 65535) (and (eq $type "NodePort") (has $port $ports)) }}
    {{- fail (printf "change the port of %s in externalAccess.addresses: the limit is 65535, and node ports must differ" $address) }}
  {{- end }}
  {{- $ports = append $ports $port }}
  {{- $annotations := deepCopy (default dict $external.annotations) }}
  {{- with $external.domain }}
    {{- $_ := set $annotations "external-dns.alpha.kubernetes.io/hostname" (print $pod "." .) }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "chronik.metadata" (list $ (dict "name" (print $pod "-ext") "annotations" $annotations)) | trim | nindent 2 }}
spec:
  type: {{ $type }}
  # A broker can lead partitions while it catches up or drains its clients.
  publishNotReadyAddresses: true
  selector: {app: {{ toJson $app }}, statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    - {name: kafka, port: {{ $port }}, targetPort: external{{ if eq $type "NodePort" }}, nodePort: {{ $port }}{{ end }}}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
{{- end }}
