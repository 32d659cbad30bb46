#!/usr/bin/env bash
# Python's two Kafka clients against a running broker: confluent-kafka (librdkafka) and kafka-python (its own code).
#
#   tests/clients/python.sh HOST:PORT
#
# Installs, when missing: the packages of python/requirements.txt from PyPI, into a virtual environment in the
# cache folder of lib.sh.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
broker=${1:?usage: python.sh HOST:PORT}
need_python_clients

check "confluent-kafka: admin, produce, consume, both group protocols, transactions"
run "$venv/bin/python" "$here/python/confluent.py" "$broker"
prints '^confluent-kafka: done$'

check "kafka-python: admin, produce, consume, groups"
run "$venv/bin/python" "$here/python/pure.py" "$broker"
prints '^kafka-python: done$'

summary python
