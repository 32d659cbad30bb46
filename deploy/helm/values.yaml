# With these defaults and the release name `chronik`, the chart renders deploy/kubernetes/chronik.yaml.
# The chart creates no Secrets. Create those that you name here in the namespace of the release.

image: chronik-server:0.4.0
# Before you lower this, run `chronik-server cluster remove` for each affected pod.
replicas: 3
# The number of pods that bootstrap the cluster. Leave it unchanged when you scale.
bootstrapExpect: 3
# Each broker runs one shard per requested CPU.
resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}
# Kubernetes does not allow changes to these after the installation.
storage:
  size: 100Gi
  className: ""

tls:
  # A Secret with tls.crt and tls.key. Port 9092 then accepts only TLS, and the HTTP API moves to localhost:9094 in each pod.
  # The certificate needs the names RELEASE.NAMESPACE.svc and *.RELEASE.NAMESPACE.svc.
  secret: ""
  # A Secret with tls.crt, tls.key and ca.crt, for mutual TLS between the brokers.
  # The certificate needs the name node.chronik.internal, and must permit server and client authentication.
  # Brokers with and without it cannot communicate: if you set it later, delete all pods at once after the upgrade.
  nodeSecret: ""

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

# Serves the schema registry at RELEASE.NAMESPACE.svc:8081. It uses HTTPS only if `settings` has admin_ssl_keystore_location.
schemaRegistry: false

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # The labels by which your Prometheus selects ServiceMonitors.
  labels: {}

# Broker settings (docs/reference/settings.md). They override those that `tls` and `bucket` generate.
# They are stored in a ConfigMap, so put passwords in filesSecret.
#   log_retention_ms: 3d
#   object_store.interval_ms: 10s
#   initial_password_file: /run/chronik/files/admin.password
settings: {}
# A Secret whose keys become files in /run/chronik/files.
filesSecret: ""

# These are copied to the pod specification.
imagePullSecrets: []
serviceAccountName: ""
nodeSelector: {}
tolerations: []
# For io_uring, copy deploy/seccomp.json to /var/lib/kubelet/seccomp/chronik.json on every machine, and use
# {type: Localhost, localhostProfile: chronik.json}.
seccompProfile: {type: RuntimeDefault}
