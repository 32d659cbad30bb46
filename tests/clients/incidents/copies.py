"""The alerts about a backup and a link that miss records."""

from alerts import query
from launcher import wait_until
from loopback import Cluster
from scene import Scene, Stage

SOURCE_PORT = 8092


def the_bucket_fails(stage: Stage) -> None:
    bucket = stage.cluster.directory / "bucket"
    stage.cluster.run("produce precious", "a\n")
    wait_until("there is a restore point", lambda: query('chronik_backup_point{job="chronik-copies"} > 0'))
    away = bucket.rename(bucket.with_name("away"))
    bucket.touch()
    stage.cluster.run("produce precious", "b\n")
    stage.alerts.fires("BucketRequestsFail")
    stage.alerts.fires("BackupIsOld")
    bucket.unlink()
    away.rename(bucket)
    stage.alerts.ends("BucketRequestsFail")
    stage.alerts.ends("BackupIsOld")


def a_link_stops_copying(stage: Stage) -> None:
    cluster, alerts = stage.cluster, stage.alerts
    with Cluster(cluster.binary, cluster.directory / "source", port=SOURCE_PORT) as source:
        source.run("produce mirrored", "a\n")
        (cluster.directory / "sources/old.properties").write_text(f"bootstrap.servers={source.servers}\n")
        cluster.run("link create old")
        wait_until("the link has copied", lambda: cluster.run("consume mirrored --from-beginning --until-end", check=False))
        source.terminate()
        alerts.fires("LinkNeedsAttention")
        alerts.fires("LinkLags")
        source.start(1)
        alerts.ends("LinkNeedsAttention|LinkLags")
        cluster.run("link pause old")
        alerts.fires("LinkPaused")
        cluster.run("link resume old")
        alerts.ends("LinkPaused")


SCENE = Scene(
    [the_bucket_fails, a_link_stops_copying],
    flags="--object-store-backend local --object-store-path {directory}/bucket --link-sources-dir {directory}/sources",
    directories=("bucket", "sources"),
)
