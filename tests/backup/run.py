#!/usr/bin/env python3
"""Backup, restore and tiering with real brokers, clients and object stores, all on loopback.

    tests/backup/run.py BINARY [SCENARIO...]

disaster: three nodes under load are lost, and restored from SeaweedFS.
s3, azure, gcs, local: what a node needs of a store, against SeaweedFS, Azurite, a stub and a folder.
settings, conditions, prefix, outage: mistakes of an operator, and a store that is down.
markers, versions, addresses: folder markers, slow listings, and a name with a dead address.
topic, damage: the restore of one topic, and `backup verify`.
queues: a share group after a restore.
repair: a restored partition that loses its checkpoint, while a local segment still has its gap batch.
role, keyless: credentials for S3 from the agent of a pod, and none at all.

install.sh installs confluent-kafka (PyPI), SeaweedFS (conda-forge) and Azurite (npm) when a scenario needs them. SeaweedFS needs
micromamba on the PATH.
"""

import os
import signal
import sys
import time
import traceback

# The modules beside this file would leave a folder in the tree.
sys.dont_write_bytecode = True

import harness


def scenarios():
    """These modules need the Kafka client."""
    import contract
    import credentials
    import disaster
    import mistakes
    import queues
    import quirks
    import repairs
    import topics

    functions = [disaster.disaster, contract.s3, contract.azure, contract.gcs, contract.local]
    functions += [mistakes.settings, mistakes.conditions, mistakes.prefix, mistakes.outage]
    functions += [topics.topic, topics.damage, queues.queues, credentials.role, credentials.keyless]
    functions += [quirks.markers, quirks.versions, quirks.addresses, repairs.repair]
    return {function.__name__: function for function in functions}


def passes(name, scenario, binary):
    print(f"---- {name}", flush=True)
    began = time.monotonic()
    with harness.World(binary) as world:
        try:
            scenario(world)
            harness.equal(world.metadata.requests, [], "requests for the credentials of the machine")
        except Exception:  # noqa: BLE001 - the other scenarios still run
            harness.show_logs(world.folder)
            traceback.print_exc(file=sys.stdout)
            print(f"FAIL  {name}", flush=True)
            return False
    print(f"      {name} took {time.monotonic() - began:.0f} s", flush=True)
    return True


def main():
    if len(sys.argv) < 2 or not os.access(sys.argv[1], os.X_OK):
        sys.exit(__doc__)
    python = harness.installed("python")
    if not os.path.samefile(sys.prefix, os.path.dirname(os.path.dirname(python))):
        os.execv(python, [python, *sys.argv])
    known = scenarios()
    names = sys.argv[2:] or list(known)
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"error: there is no scenario {unknown[0]}; the scenarios are: {' '.join(known)}")
    # An exception ends the processes and removes the folders.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    failed = [name for name in names if not passes(name, known[name], os.path.realpath(sys.argv[1]))]
    print(f"backup: {len(names) - len(failed)} passed, {len(failed)} failed", *failed)
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
