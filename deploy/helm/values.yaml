# With these defaults and the release name `chronik`, the chart renders deploy/kubernetes/chronik.yaml.
# The chart creates no passwords or certificates. Create the Secrets that you name here in the namespace of the release.

# Replaces the release name (RELEASE below) in the names of all objects. In a subchart, set it if the
# parent also names objects after the release. A later change starts a new cluster on empty volumes.
fullnameOverride: ""
image: chronik-server:0.8.0
# Before you lower this, run `chronik-server cluster remove` for each affected pod.
replicas: 3
# The number of pods that bootstrap the cluster. Leave it unchanged when you scale.
bootstrapExpect: 3
# For how long a deleted pod waits until the controller allows it to stop (docs/stopping.md).
stopWaitSeconds: 600
# Skips the checks that refuse an upgrade while a pod is not ready, or if it would delete a member.
# `--reuse-values` keeps this value, so set it to false again afterwards.
forceUpgrade: false
# Each broker runs one shard per requested CPU.
resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}
# Kubernetes does not allow changes to these after the installation.
storage:
  size: 100Gi
  className: ""

# `strict` sets security_profile (docs/security.md). It needs tls.secret, tls.nodeSecret and sasl.secret,
# whose passwords must have at least 12 characters. All HTTP ports then use the certificate of tls.secret,
# and only the probes need no user. The HTTP API and the console are at https://RELEASE.NAMESPACE.svc:9094.
# A release that has these three Secrets adopts it with a rolling restart.
# Before you return to `default`, run `chronik-server security profile --relax`.
securityProfile: default

tls:
  # A Secret with tls.crt and tls.key. Port 9092 then accepts only TLS, and the HTTP API moves to localhost:9094 in each pod.
  # The certificate needs the names RELEASE.NAMESPACE.svc and *.RELEASE.NAMESPACE.svc.
  secret: ""
  # A Secret with tls.crt, tls.key and ca.crt, for mutual TLS between the brokers.
  # The certificate must permit server and client authentication. It needs one DNS name that no other cluster
  # uses, such as orders-prod.chronik.internal; `chronik-server certs init` generates one. Keep it when you renew.
  # The shared name node.chronik.internal admits the nodes of other clusters with the same CA, so a new
  # strict installation rejects it. An upgrade accepts it.
  # Brokers with and without it cannot communicate: if you set it later, delete all pods at once after the upgrade.
  nodeSecret: ""

sasl:
  # A Secret whose keys are user names and whose values are passwords. Clients must then log in, by
  # default with SCRAM-SHA-512, and the HTTP API moves to localhost:9094. It needs tls.nodeSecret.
  # Setting it later interrupts all clients.
  # At each installation and upgrade, a Job creates these users and sets their passwords; it deletes
  # none. It trusts ca.crt in tls.secret, or else the public certificate authorities. Its pod has
  # the label app=RELEASE-users, and the common labels and annotations.
  # Give the users ACLs with `chronik-server acl create`, or add them to settings.super_users.
  # The commands `cluster`, `backup` and `link` also need settings.admin_token_file, unless securityProfile is strict.
  secret: ""
  # The user as whom the Job logs in; `admin` by default. The Secret must contain it.
  # Change its password with `chronik-server user alter` first, and then in the Secret.
  # In a cluster that has users, it must be one of them.
  superUser: ""

# For clients outside Kubernetes, set `domain` or `addresses`. Each pod then gets a Service POD-ext,
# with the TLS and SASL of port 9092. Add the hosts to the certificate, and scale only through Helm.
externalAccess:
  # Each pod advertises POD.DOMAIN:9092. Its Service has the annotation that ExternalDNS reads.
  domain: ""
  # One HOST:PORT for each pod, in their order. The port becomes the Service's port and node port.
  # Node ports usually range from 30000 to 32767. Any change here causes a rolling restart.
  addresses: []
  # LoadBalancer (the default), NodePort, or ClusterIP behind your own proxy.
  # Without `sasl`, anyone who reaches a node port has full access.
  type: ""
  annotations: {}
  # The networks that may reach the load balancers. They need this, or TLS and authentication.
  sourceRanges: []

# Makes each pod's zone its rack. Kubernetes 1.35 and later copy topology.kubernetes.io/zone from
# the node to the pod. A pod without that label exits.
rackAwareness: false

# Backup and tiered storage. The bucket must already exist.
bucket:
  name: ""
  # s3, gcs or azure
  backend: s3
  endpoint: ""
  region: ""
  # Each cluster in a bucket needs its own prefix.
  prefix: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  # For workload identity, set serviceAccountName instead.
  credentialsSecret: ""

# Serves the schema registry at RELEASE.NAMESPACE.svc:8081. It uses HTTPS only if securityProfile is strict,
# or if `settings` has admin_ssl_keystore_location. With that setting, the HTTP API is at https://localhost:9094,
# so the certificate needs the name localhost too.
schemaRegistry: false

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}
  # If securityProfile is strict, Prometheus trusts ca.crt in tls.secret, and signs in as this user; `prometheus` by default.
  # Put its password in sasl.secret, without a line break at the end. The Job allows it Describe on the cluster.
  user: ""

# Broker settings (docs/reference/settings.md). They override those that `tls` and `bucket` generate.
# http_hosts and super_users are added to the chart's own.
# They are stored in a ConfigMap, so put passwords in filesSecret.
#   log_retention_ms: 3d
#   object_store.interval_ms: 10s
#   admin_token_file: /run/chronik/files/admin-token
settings: {}
# A Secret whose keys become files in /run/chronik/files.
filesSecret: ""
# Further entries of the broker container's `env` and `envFrom`.
# GSSAPI needs {name: KRB5RCACHEDIR, value: /dev/shm}, and an image with libgssapi-krb5-2.
extraEnvVars: []
extraEnvFrom: []

# For all objects except the volume claims, and for the brokers' pods. The label `app` is reserved.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

# These are copied to the pod specification.
imagePullSecrets: []
serviceAccountName: ""
nodeSelector: {}
tolerations: []
priorityClassName: ""
topologySpreadConstraints: []
# Without a podAntiAffinity here, the brokers prefer different machines and zones.
affinity: {}
# Each key replaces that of the default security context, and "" removes it. To let the platform
# choose the user, set {runAsUser: "", runAsGroup: "", fsGroup: ""}.
# To change the user of existing volumes, also set fsGroupChangePolicy: Always.
podSecurityContext: {}
containerSecurityContext: {}
# For io_uring, copy deploy/seccomp.json to /var/lib/kubelet/seccomp/chronik.json on every machine, and use
# {type: Localhost, localhostProfile: chronik.json}.
seccompProfile: {type: RuntimeDefault}
