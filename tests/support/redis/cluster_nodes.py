"""What only tests do with the nodes of a ``PrivateCluster``."""

import shutil

from notify_drills.shards import PrivateCluster


def replica_of(cluster: PrivateCluster, partition: int) -> str:
    return cluster.nodes_of(partition)[1]


def erase_files(cluster: PrivateCluster, node: str) -> None:
    """Deletes the data of a node that has been stopped. It keeps its place in the cluster."""
    shutil.rmtree(cluster.directory / str([*cluster.servers].index(node)) / "appendonlydir")
