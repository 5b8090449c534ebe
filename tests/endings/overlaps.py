"""The cases in which a run may end while its work goes on. As a program, it compares them with the manual."""

import sys
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from table import ENDINGS, NODES, Case

MANUAL = Path(__file__).resolve().parents[2] / "docs/guides/leases.md"
HEADER = ["| lease | command | ending | node | why |", "|---|---|---|---|---|"]


class Overlap(NamedTuple):
    """Allows an overlap in each combination of these shapes, endings and nodes."""

    has_lease: bool
    shapes: list[str]
    endings: list[str]
    nodes: list[str]
    why: str

    def covers(self, case: Case) -> bool:
        lists = (case.shape in self.shapes, case.ending in self.endings, case.node in self.nodes)
        return case.has_lease == self.has_lease and all(lists)

    def unused(self, overlapped: Collection[Case]) -> list[str]:
        """Returns the shapes, endings and nodes of this entry that are in none of its overlaps."""
        own = [it for it in overlapped if self.covers(it)]
        return [
            *(name for name in self.shapes if all(it.shape != name for it in own)),
            *(name for name in self.endings if all(it.ending != name for it in own)),
            *(name for name in self.nodes if all(it.node != name for it in own)),
        ]

    def row(self) -> str:
        """Returns its line in the manual."""
        nodes = "any" if self.nodes == list(NODES) else ", ".join(self.nodes)
        cells = ["yes" if self.has_lease else "no", ", ".join(self.shapes), ", ".join(self.endings), nodes, self.why]
        return f"| {' | '.join(cells)} |"


NODE_IS_GONE = [name for name, it in ENDINGS.items() if not it.is_reported]

ALLOWED = [
    Overlap(
        True,
        ["su", "su -", "sudo"],
        NODE_IS_GONE,
        ["user without cgroups"],
        "The node may not kill a process of another account, and cannot report that it still runs.",
    ),
    Overlap(
        True,
        ["su -"],
        NODE_IS_GONE,
        ["user with cgroups"],
        "The same, because a login session has left the cgroup of the run.",
    ),
    Overlap(
        True,
        ["timeout", "background timeout", "su", "su -", "setsid", "double fork", "env -i", "fast forking"],
        ["all killed"],
        ["root without cgroups", "user without cgroups"],
        "Without the guard, only the process group and the cgroup of the command are killed.",
    ),
    Overlap(
        True,
        ["su -"],
        ["all killed"],
        ["root with cgroups"],
        "The same, because a login session has left both.",
    ),
    Overlap(
        False,
        ["env -i", "fast forking"],
        ["timeout", "cancel", "drain"],
        list(NODES),
        "There is no guard. The node misses a daemon that has cleared its environment, or keeps changing its process ID.",
    ),
]


def is_allowed(case: Case) -> bool:
    return any(it.covers(case) for it in ALLOWED)


def main() -> int:
    """Returns the exit code: 1 unless the manual has exactly this list, as a table of its own."""
    table = "\n".join([*HEADER, *(it.row() for it in ALLOWED)])
    if f"\n\n{table}\n\n" in MANUAL.read_text() + "\n":
        return 0
    print(f"endings: FAILED: docs/guides/{MANUAL.name} has to list the allowed overlaps as:\n\n{table}\n")
    return 1


if __name__ == "__main__":
    sys.exit(main())
