# One broker, or a cluster of three, for development. In the root of the repository:
#   docker build -f deploy/Containerfile -t chronik-server:0.8.0 .
#   docker compose -f deploy/compose.yaml up --wait                      clients use localhost:9092
#   docker compose -f deploy/compose.yaml up --wait node1 node2 node3    clients use localhost:19092
#   docker compose -f deploy/compose.yaml --profile cluster down         add --volumes to delete the records
# Clients in other containers of this file use chronik:9094, or node1:9094, and Prometheus uses port 9404.
#
# The brokers have no authentication, so their ports are published on this machine only.
# Docker's default seccomp profile forbids io_uring, so they run on epoll. To get io_uring, remove the `#` before security_opt.
name: chronik

x-broker: &broker
  image: chronik-server:0.8.0
  # The image is built on this machine, and must not come from a registry.
  pull_policy: never
  restart: unless-stopped
  # A broker hands its partitions over and ends within 10 seconds.
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  # security_opt: ["seccomp=./seccomp.json"]

x-listeners: &listeners
  # Clients on this machine and clients in containers reach a broker under different names.
  CHRONIK_LISTENERS: CONTAINERS://:9094,HOST://:9092
  CHRONIK_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
  CHRONIK_METRICS_PORT: "9404"
  # For the commands that `docker compose exec` runs.
  CHRONIK_BOOTSTRAP_SERVER: localhost:9094

x-member: &member
  <<: *listeners
  CHRONIK_PEERS: 1@node1:9094:9093,2@node2:9094:9093,3@node3:9094:9093

services:
  chronik:
    <<: *broker
    environment:
      <<: *listeners
      CHRONIK_ADVERTISED_LISTENERS: CONTAINERS://chronik:9094,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["chronik:/data"]

  node1:
    <<: *broker
    profiles: [cluster]
    environment:
      <<: *member
      CHRONIK_NODE_ID: "1"
      CHRONIK_ADVERTISED_LISTENERS: CONTAINERS://node1:9094,HOST://localhost:19092
    ports: ["127.0.0.1:19092:9092"]
    volumes: ["node1:/data"]

  node2:
    <<: *broker
    profiles: [cluster]
    environment:
      <<: *member
      CHRONIK_NODE_ID: "2"
      CHRONIK_ADVERTISED_LISTENERS: CONTAINERS://node2:9094,HOST://localhost:29092
    ports: ["127.0.0.1:29092:9092"]
    volumes: ["node2:/data"]

  node3:
    <<: *broker
    profiles: [cluster]
    environment:
      <<: *member
      CHRONIK_NODE_ID: "3"
      CHRONIK_ADVERTISED_LISTENERS: CONTAINERS://node3:9094,HOST://localhost:39092
    ports: ["127.0.0.1:39092:9092"]
    volumes: ["node3:/data"]

volumes:
  chronik:
  node1:
  node2:
  node3:
