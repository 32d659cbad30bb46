#!/usr/bin/env bash
# Installs a program for run.py into the cache folder, once. The last line of the output is its path.
#
#   tests/backup/install.sh python|weed|azurite
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/clients/install.sh

# CI cannot install a later release from conda-forge.
seaweedfs=4.18
azurite=3.38.0

case ${1:-} in
python)
    # The same environment as that of tests/clients/python.sh.
    requirements=tests/clients/python/requirements.txt
    need_python "python-$(cksum <$requirements | cut -d' ' -f1)" -r $requirements
    echo "$venv/bin/python"
    ;;
weed)
    folder=$cache/seaweedfs-$seaweedfs
    if [ ! -f "$folder/.complete" ]; then
        if ! command -v micromamba >/dev/null; then
            echo "error: SeaweedFS comes from conda-forge, and micromamba is missing: put it on the PATH (Debian has no package of it)"
            exit 1
        fi
        echo "installing SeaweedFS $seaweedfs into $folder"
        rm -rf "$folder"
        if ! tries micromamba create -q -y -r "$cache/micromamba" -p "$folder" --override-channels -c conda-forge "seaweedfs==$seaweedfs"; then
            echo "error: micromamba could not install SeaweedFS $seaweedfs from conda-forge"
            exit 1
        fi
        touch "$folder/.complete"
    fi
    echo "$folder/bin/weed"
    ;;
azurite)
    folder=$cache/azurite-$azurite
    need_node
    if [ ! -f "$folder/.complete" ]; then
        echo "installing Azurite $azurite into $folder"
        if ! tries npm install --prefix "$folder" --no-audit --no-fund --ignore-scripts --loglevel error "azurite@$azurite"; then
            echo "error: npm could not install Azurite $azurite"
            exit 1
        fi
        touch "$folder/.complete"
    fi
    echo "$folder/node_modules/.bin/azurite-blob"
    ;;
*)
    echo "usage: $0 python|weed|azurite"
    exit 2
    ;;
esac
