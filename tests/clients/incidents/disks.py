"""The alert about a node that has lost one of its disks."""

from scene import Scene, Stage


def a_disk_vanishes(stage: Stage) -> None:
    cluster, disk = stage.cluster, stage.cluster.directory / "disk"
    cluster.run("topic create spread --partitions 4")
    away = disk.rename(disk.with_name("away"))
    stage.alerts.fires("DataDirectoryOffline")
    cluster.terminate()
    away.rename(disk)
    cluster.start(1)
    stage.alerts.ends("DataDirectoryOffline|PartitionDamaged")


SCENE = Scene([a_disk_vanishes], flags="--more-data-dirs {directory}/disk", directories=("disk",))
