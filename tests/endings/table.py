"""The dimensions of the table: shapes of commands, ways to end a run, and kinds of nodes."""

from typing import NamedTuple

# The times of a job, in seconds.
LEASE, TIMEOUT = 10, 6

# The time after the last renewal at which the cluster gives up a run.
LOST_AFTER = 1.25 * LEASE + 1

# Each shape starts {work}, which holds the lock of its case. {root} is sudo on a node that is not root.
SHAPES = {
    "plain": "{work}",
    "pipeline": "{work} | cat",
    "timeout": "timeout 1h {work}",
    "background timeout": "(timeout 1h {work} >/dev/null 2>&1 &)",
    "su": "{root} su app -c '{work} | cat'",
    "su -": "{root} su - app -c '{work} | cat'",
    # sudo passes SIGTERM on, which would end the work even for a node that may not kill it.
    "sudo": "sudo -n env --ignore-signal=TERM {work}",
    "setsid": "setsid -w {work}",
    "nohup": "(nohup {work} >/dev/null 2>&1 &)",
    "double fork": "(setsid sh -c '{work} &' >/dev/null 2>&1 &)",
    "env -i": "(env -i setsid sh -c '{work} &' >/dev/null 2>&1 &)",
    "ignored SIGTERM": "(trap '' TERM; {work})",
    "fast forking": "{work} python3 -IS {chain}",
}


class Ending(NamedTuple):
    """A way to end a run, and what the history has to say about it."""

    # Seconds from the event until the node has to kill what is left.
    delay: float
    # Patterns for the outcome and the reason of the execution.
    outcome: str
    reason: str
    # Whether the node can report the end.
    is_reported: bool = True
    # Whether jobs without a lease are tried too.
    without_lease: bool = False


ENDINGS = {
    "success": Ending(7, "succeeded", ""),
    "timeout": Ending(TIMEOUT, "failed", "timeout after", without_lease=True),
    "cancel": Ending(2, "cancelled", "cancelled by a client", without_lease=True),
    "drain": Ending(3, "failed|lost", "its node (was )?stopped", without_lease=True),
    "no quorum": Ending(LEASE, "failed", "lease"),
    "cut off": Ending(LEASE, "lost", "lease", is_reported=False),
    "agent killed": Ending(LEASE, "lost", "lease", is_reported=False),
    "supervisor killed": Ending(2, "lost", "supervisor"),
    "both killed": Ending(2, "lost", "lease", is_reported=False),
    # As by `pkill -9 -f cronclave`, and by `kill -9 $(pidof cronclave)`, which also hits the guards.
    "killed by name": Ending(2, "lost", "lease", is_reported=False),
    "all killed": Ending(2, "lost", "lease", is_reported=False),
}


class NodeKind(NamedTuple):
    """The rights of a node."""

    is_root: bool
    has_cgroups: bool


NODES = {
    "root with cgroups": NodeKind(True, True),
    "root without cgroups": NodeKind(True, False),
    "user with cgroups": NodeKind(False, True),
    "user without cgroups": NodeKind(False, False),
}

# The pairs of ending and node that the gate tries, with all shapes.
SAMPLE = [
    ("cut off", "root with cgroups"),
    ("both killed", "root without cgroups"),
    ("success", "user with cgroups"),
    ("timeout", "user without cgroups"),
]


class Case(NamedTuple):
    """One cell of the table."""

    shape: str
    ending: str
    node: str
    has_lease: bool

    def __str__(self) -> str:
        return f"{self.ending}, {self.node}, {self.shape}{'' if self.has_lease else ', no lease'}"

    def may_be_killed(self) -> bool:
        """Returns whether the kernel lets the node kill the work: with a signal, or with its cgroup."""
        node = NODES[self.node]
        return node.is_root or self.shape not in (["su -"] if node.has_cgroups else ["su", "su -", "sudo"])
