#!/usr/bin/env bash
# KafkaJS, the client of Node's own, against a running broker.
#
#   tests/clients/node.sh HOST:PORT
#
# Installs, when missing: KafkaJS from the npm registry (node/package-lock.json
# pins it) into the cache folder of lib.sh.
set -u
here=$(cd "$(dirname "$0")" && pwd)
. "$here/lib.sh"
broker=${1:?usage: node.sh HOST:PORT}
need_node_modules

check "kafkajs: admin, produce, consume, groups"
run env NODE_PATH="$modules/node_modules" KAFKAJS_NO_PARTITIONER_WARNING=1 node "$here/node/main.js" "$broker"
prints '^kafkajs: done$'

check "kafkajs: a long batch after a removed one"
compacted_topic "node-table-$$"
run env NODE_PATH="$modules/node_modules" node "$here/node/offsets.js" "$broker" "node-table-$$"
prints '^offsets: 0 2 3$'

summary node
