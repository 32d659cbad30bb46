"""The recipes and scripts that do not apply to a running production cluster, by reason. A check must run all others."""

import manual

# A recipe has its number of blocks, so that a new block needs a decision.
RECIPES = {
    "It starts its own brokers. tests/readme.sh runs the `sh` blocks.": {
        "README#Run and test": 2,
        "README#Run a cluster": 2,
        "backup#Try a backup and restore": 1,
        "security#Secure a single node": 2,
    },
    "It installs the program or prepares a host.": {
        "installing#Install a release": 1,
        "installing#Build from source": 1,
        "installing#Debian and Ubuntu": 1,
        "installing#RHEL and Amazon Linux": 1,
        "installing#Containers": 2,
        "installing#Kubernetes": 1,
        "installing#Data directory": 1,
    },
    "It bootstraps a cluster in another way than with a static peer list.": {
        "clusters#Seed node": 1,
        "clusters#DNS": 1,
        "clusters#Expand a single node into a cluster": 1,
        "reference/discovery#DNS without an expected size": 1,
        "reference/discovery#Gossip": 1,
        "reference/discovery#Address lists and cloud auto-join": 1,
        "reference/discovery#etcd discovery": 1,
    },
    "It configures and starts a new broker.": {
        "configuration#Sources and precedence": 1,
        "configuration#Reuse a Kafka configuration": 1,
        "schemas#Schema registry": 1,
    },
    "It repeats a published measurement, on brokers that were started for it.": {
        "performance#The producer tool": 1,
        "performance#Generated records": 1,
        "performance#The consumer tool": 1,
        "performance#Latency": 1,
        "performance#A capped volume": 1,
        "performance#Fast volumes": 1,
        "performance#Three replicas": 1,
        "performance#Many partitions": 1,
        "performance#The production workload": 1,
    },
    "It contacts no broker.": {"command-line#Help, man pages and shell completion": 1},
}
SCRIPTS = {
    "It builds a release.": ["build-release", "old-glibc", "release", "train", "debian/build", "rpm/build"],
    "The package manager runs it, and it sends no request.": ["debian/postinst", "debian/postrm", "debian/prerm"],
    "It draws a picture for the manual.": ["grafana/preview.py"],
}


def verify(checked):
    deploy = manual.ROOT / "deploy"
    found = {name: count for name in manual.SECTIONS if (count := len(manual.blocks(name)))}
    found |= {str(it.relative_to(deploy)): 1 for it in deploy.rglob("*") if it.is_file() and it.read_bytes().startswith(b"#!")}
    listed = {name: count for names in RECIPES.values() for name, count in names.items()}
    listed |= {name: 1 for names in SCRIPTS.values() for name in names}
    gone = (checked | set(listed)) - set(found)
    assert not gone, f"these no longer exist, so correct their names in tests/production: {gone}"
    missed = [name for name, count in found.items() if name not in checked and listed.get(name) != count]
    assert not missed, f"run these in tests/production/checks, or give a reason in exempt.py: {missed}"
