#!/usr/bin/env bash
# Real clients under trouble: Java, librdkafka, franz-go and Sarama produce to three nodes while something goes wrong; see table.py.
#
#   tests/trouble/run.sh BINARY [TROUBLE…] [--pauses SECONDS…] [--memory ample|scarce] [--rounds N] [--jobs N] [--keep DIRECTORY]
#
# By default, it runs each trouble with each pause and both sizes of memory, four runs at once. `--help` lists the troubles.
# Needs root, FUSE and loop devices, and installs what java.sh, go.sh and python.sh of tests/clients install.
# Exit code 77: this machine lacks namespaces or those devices.
set -eu
here=$(cd "$(dirname "$0")/../clients" && pwd)
# shellcheck source=tests/clients/lib.sh
. "$here/lib.sh"
: "${1:?usage: run.sh BINARY [TROUBLE…] [OPTION…]}"
if [ ! -w /dev/fuse ] || [ ! -w /dev/loop-control ]; then
    echo "NOT CHECKED: this needs root, FUSE and loop devices"
    exit 77
fi

programs=$(mktemp -d)
trap 'rm -rf "$programs" "$out"' EXIT
need mkfs.ext4 e2fsprogs
need_java
fetch_kafka
need_go
need_python_clients
javac -proc:none -cp "$kafka_lib/*" -d "$programs" "$here/java/Numbered.java"
tries go -C "$here/go" mod download
tries go -C "$here/go/sarama" mod download
go -C "$here/go" build -o "$programs/franz-go" ./numbered
go -C "$here/go/sarama" build -o "$programs/sarama" ./numbered
export PYTHONPATH=$here/..:$here PYTHONDONTWRITEBYTECODE=1 CLASSPATH="$programs:$kafka_lib/*" PATH=$programs:$PATH
in_namespaces "$venv/bin/python" "$here/../trouble/table.py" "$@"
