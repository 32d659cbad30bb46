"""The cluster's definitions in files."""

import tomllib

import manual
from harness import contains, equal

from checks import check

OWN = "--topic pay- --group pay- --prefixed"
SCOPE = "[scope]\n" + "".join(f'{kind} = ["pay-*"]\n' for kind in ("topics", "groups", "acls", "quotas", "user_groups", "subjects"))


@check("definitions#Export, edit and apply", mixed=False)
def export_and_apply(cluster, recipe):
    cluster.create("pay-old", records=1)
    recipe.run(2)
    exported = {it["name"]: it for it in tomllib.loads(recipe.shell.run("cat cluster/all.toml"))["topics"]}
    equal(set(exported), {*cluster.kinds, "pay-old"} - {"kind-mirrored"}, "the exported topics")
    equal(exported["kind-spare"]["replication_factor"], 2, "the replication factor beside a spare")
    everything = '[scope]\ntopics = ["*"]\n[[topics]]\nname = "kind-mirrored"\nconfig."retention.ms" = 1\n'
    recipe.shell.write("everything.toml", everything)
    contains(recipe.shell.run("chronik-server apply cluster everything.toml --prune"), "nothing to change")
    recipe.step()
    contains(recipe.step(), "exit code 6")
    recipe.step()
    equal(cluster.describe("pay-orders")["partition_count"], 6, "partitions")
    recipe.shell.run("chronik-server diff cluster")


@check(mixed=False)
def documented_rights(cluster):
    """The manual's example of the format, applied and deleted by a user with only the rights that it names."""
    cluster.add_user("auditor", "--operation describe,describe_configs --cluster", f"--operation describe,describe_configs {OWN}")
    cluster.add_user(
        "deployer",
        "--operation describe,describe_configs,alter,alter_configs --cluster",
        f"--operation describe_configs,alter_configs {OWN}",
        "--operation describe,create,alter,delete,write --topic pay- --prefixed",
    )
    auditor, deployer = cluster.shell("auditor"), cluster.shell("deployer")
    money = '{"type": "fixed", "name": "Money", "size": 8}'
    types = f"[[subjects]]\nname = 'pay-types'\n[[subjects.versions]]\ntype = 'avro'\nschema = '{money}'\n"
    rights = auditor.run("chronik-server export --only acls --prefix pay-")
    for shell in (auditor, deployer):
        shell.write("kept.toml", SCOPE + rights)
        shell.write("team.toml", manual.blocks("definitions#The format", ["toml"])[0] + types)
        shell.write("payment.avsc", '{"type": "array", "items": "Money"}')
    auditor.run("chronik-server diff kept.toml team.toml", code=6)
    contains(auditor.run("chronik-server apply kept.toml team.toml", code=1), "nothing was changed")
    deployer.run("chronik-server apply kept.toml team.toml")
    auditor.run("chronik-server diff kept.toml team.toml")
    export = tomllib.loads(auditor.run("chronik-server export --prefix pay-"))
    equal(set(export), set(tomllib.loads(SCOPE)["scope"]), "the exported kinds")
    deployer.run("chronik-server apply kept.toml --prune --yes")
    equal(auditor.run("chronik-server export --prefix pay-"), rights, "the export after the deletions")
