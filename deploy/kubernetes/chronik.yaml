# Three brokers that find each other through the headless service. Apply it to a namespace of its own:
#   kubectl create namespace kafka && kubectl -n kafka apply -f chronik.yaml
# Clients in the cluster connect to chronik.kafka.svc:9092.
# To add brokers: kubectl -n kafka scale statefulset chronik --replicas=5. CHRONIK_BOOTSTRAP_EXPECT stays as it is: the first
# three pods found the cluster, and pods with higher numbers only join it. `chronik-server cluster rebalance` gives them their share.
# To remove a broker: `chronik-server cluster remove` with its node id, and then scale down.
apiVersion: v1
kind: Service
metadata:
  name: chronik
  labels: {app: chronik}
spec:
  # Each pod has a name of its own, also before it is ready: pods are ready only once they have found each other.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: chronik}
  ports:
    - {name: kafka, port: 9092}
    # The name of this port becomes that of the service records in which the brokers look for each other.
    - {name: chronik-raft, port: 9093}
    # Only metrics and health checks. Allow Prometheus this port, and not `kafka`, which also serves the console.
    - {name: metrics, port: 9404}
---
# Work on the machines, such as an upgrade of Kubernetes, takes away one broker at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chronik
  labels: {app: chronik}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: chronik}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chronik
  labels: {app: chronik}
spec:
  serviceName: chronik
  replicas: 3
  # No broker waits for another one to be ready.
  podManagementPolicy: Parallel
  # An update restarts one broker after the other. This is the time for the last one to get its leaderships back.
  minReadySeconds: 20
  selector:
    matchLabels: {app: chronik}
  template:
    metadata:
      labels: {app: chronik}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The time of the preStop hook, and 30 seconds more. After SIGTERM, a broker ends within 10 seconds.
      terminationGracePeriodSeconds: 630
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        # The pod is admitted at the pod security level `restricted`. The default profile of containerd 2 and CRI-O forbids
        # io_uring, so the broker runs on epoll there. To get io_uring at the same level, copy deploy/seccomp.json to
        # /var/lib/kubelet/seccomp/chronik.json on every machine, and replace the next line with
        #   seccompProfile: {type: Localhost, localhostProfile: chronik.json}
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: chronik}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app: chronik}
      containers:
        - name: chronik
          image: chronik-server:0.8.0
          args: [standalone]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # The name of the headless service. With the name of the pod it gives the node id (chronik-0 is node 1)
            # and the address that others are told (chronik-0.chronik.kafka.svc).
            - {name: CHRONIK_DISCOVERY_SRV, value: chronik.$(POD_NAMESPACE).svc}
            - {name: CHRONIK_BOOTSTRAP_EXPECT, value: "3"}
            - {name: CHRONIK_DATA_DIR, value: /data}
            - {name: CHRONIK_METRICS_PORT, value: "9404"}
            # The name under which Prometheus asks for metrics.
            - {name: CHRONIK_HTTP_HOSTS, value: $(POD_NAME).chronik.$(POD_NAMESPACE).svc.cluster.local}
            # One shard for each processor that is requested below.
            - name: CHRONIK_SHARDS
              valueFrom: {resourceFieldRef: {resource: requests.cpu}}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: chronik-raft, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          # Both are answered from the start on, also while the broker reads its log or waits for the others.
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            # Two minutes: a restart does not make a slow disk faster.
            failureThreshold: 12
          readinessProbe:
            # Fails while the broker is cut off or its replicas are out of sync, so no other one is evicted.
            httpGet: {path: "/health/synced?current=true", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          # A deleted pod keeps serving until the controller allows it to stop, for up to 600 seconds. The signal makes the
          # broker ask. Its log says why it waits, and `kubectl delete pod --now` ends the wait.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    while [ $SECONDS -lt "$0" ] && kill -USR1 1 && sleep 1 && exec 3<>/dev/tcp/127.0.0.1/9404; do
                      printf 'GET /health/stoppable HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n' >&3
                      read -rt 20 _ status _ <&3 && [ "$status" = 409 ] || break
                    done
                  - "600"
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app: chronik}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
