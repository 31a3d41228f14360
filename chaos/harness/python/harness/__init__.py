"""Starts clusters and runs programs for all Python tests and benchmarks. `chaos/harness/run` puts this package on the path."""

from .cluster import Cluster, dev_cluster, documents, share
from .node import Node, admit, plan
from .ports import free_address, free_port, listens, split
from .process import Process, until, until_exit
from .programs import PATIENCE_S, PROGRAMS, ROOT, TARGET, Done, Failed, clock, prerequisite, run
from .tiers import ALL_TESTS, slow

__all__ = [
    "ALL_TESTS", "PATIENCE_S", "PROGRAMS", "ROOT", "TARGET", "Cluster", "Done", "Failed", "Node", "Process", "admit", "clock",
    "dev_cluster", "documents", "free_address", "free_port", "listens", "plan", "prerequisite", "run", "share", "slow", "split", "until",
    "until_exit",
]  # fmt: skip
