#!/usr/bin/env python3
"""Writes the manual's page of real bugs from the comments of the plans in sim/corpus.

A plan is listed if it has the first of these lines. The second one is optional:

    # bug (KIND): What a user would have seen.
    # found by: simulation
"""

import argparse
import re
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PAGE = "docs/internals/bugs.md"

# The kinds of bugs, with their headings, in the order of the page.
KINDS = {
    "data": "Lost data and wrong answers",
    "runs": "Runs at the wrong time, twice or not at all",
    "availability": "Outages and delays",
    "reports": "Wrong status and notifications",
}
SIMULATION, FUZZING, MODEL = "simulation", "fuzzing", "model checking"

INTRODUCTION = """\
# Bugs found by simulation, fuzzing and model checking

These are real bugs of Cronclave, not planted ones, and all are fixed. [Simulation](simulation.md) found {simulation} of them,
[fuzzing](reliability.md#fuzzing) {fuzzing}, and [model checking](model-checking.md) {model}. The page lists only bugs whose case is
kept, so it is not a count of all that were found. Some of them never reached a release.

Each command runs its case against the present code, so it passes. A plan prints its log, and fails if it no longer reaches
the situation of its bug. The test of a fuzz target replays all its stored inputs. A model test in `finds::` puts the bug
back into the rules, and passes if the search finds it.

`sim/bugs.py` generates this page from the comments of the plans in `sim/corpus`.
"""

OTHERS = """\
## Other bugs that a plan reproduces

These were found in another way, or it is not recorded how.
"""


@dataclass(frozen=True)
class Bug:
    kind: str
    effect: str
    # Empty if it is not recorded.
    finder: str
    command: str
    # The file of a fuzz input.
    input: str = ""


def require_test(path: str, test: str) -> None:
    if f"fn {test}(" not in (ROOT / path).read_text():
        sys.exit(f"sim/bugs.py names the test {test}, which {path} does not have: correct the name")


def fuzzed(kind: str, name: str, effect: str) -> Bug:
    """Returns a bug whose input is fuzz/corpus/NAME."""
    test = {
        "cluster": "no_kept_fate_of_a_cluster_breaks_a_rule",
        "log_recover": "no_kept_disk_unwinds_recovery_or_loses_what_was_synced",
        "node_inputs": "no_kept_input_halts_a_node",
    }[name.split("/")[0]]
    require_test("tests/corpus.rs", test)
    if not (ROOT / "fuzz/corpus" / name).is_file():
        sys.exit(f"sim/bugs.py names fuzz/corpus/{name}, which does not exist: correct the name")
    return Bug(kind, effect, FUZZING, f"cargo test --features sim --test corpus {test}", name)


def modelled(kind: str, module: str, test: str, effect: str) -> Bug:
    """Returns a bug that a test of the voting rules covers. Those in `soak` run only on request."""
    is_soak = module == "soak"
    require_test(f"sim/model/src/voting/{'soak' if is_soak else 'tests'}.rs", test)
    flags = "-- --ignored " if is_soak else ""
    return Bug(kind, effect, MODEL, f"cargo test -p cronclave-model {flags}{module}::{test}")


def bugs_without_plans() -> list[Bug]:
    """Returns the bugs of the fuzzers and the model checker, whose cases have no room for a comment."""
    return [
        modelled(
            "availability",
            "tests",
            "a_server_in_doubt_that_is_being_removed_can_be_elected",
            "Two torn writes while a voter was being removed left the cluster without a leader, with all servers up.",
        ),
        modelled(
            "data",
            "finds",
            "a_leader_that_removes_itself_and_is_ignored_too_early",
            "While a leader removed itself, voters with damaged logs elected a leader without an acknowledged write "
            "that the old one still had.",
        ),
        modelled(
            "data",
            "soak",
            "four_voters",
            "While a voter was being removed, a server with a cut log voted again without having heard from it. "
            "An acknowledged write could then be on too few disks.",
        ),
        modelled(
            "availability",
            "finds",
            "a_wait_for_a_log_that_only_a_learner_has",
            "A power cut after an interrupted promotion left the cluster without a leader, with all servers up.",
        ),
        fuzzed(
            "availability",
            "cluster/answers-awaited-for-another-change",
            "In a program that used the library, the answers that were awaited for a promotion confirmed a later removal.",
        ),
        fuzzed(
            "availability",
            "cluster/doubt-awaits-an-impossible-election",
            "After a crash while two voters became three, the cluster never had a leader again.",
        ),
        fuzzed(
            "availability",
            "cluster/former-leader-during-install",
            "A server that was installing a snapshot while the leader changed rejected correct messages.",
        ),
        fuzzed(
            "availability",
            "cluster/former-leader-waits-for-a-read",
            "A former leader whose read from the disk hung rejected correct messages of the new leader.",
        ),
        fuzzed(
            "availability",
            "cluster/purged-while-replicated",
            "A leader went on replicating from a purged part of its log, and built an append with a gap.",
        ),
        fuzzed(
            "availability",
            "cluster/third-set-of-voters",
            "A leader that applied entries slowly ended an old change of voters during a later one. "
            "That undid the later change, or its followers rejected the entry.",
        ),
        fuzzed(
            "availability",
            "cluster/two-servers-displaced-by-copies",
            "After copies of two servers had run, the originals took each other for dead for ever.",
        ),
        fuzzed(
            "availability",
            "cluster/voters-changed-while-joint",
            "A program that used the library could make a leader append to the log after its own removal.",
        ),
        fuzzed(
            "availability",
            "log_recover/lost-name-given-again",
            "After two crashes at the beginning of a segment, a server took its intact log for damaged.",
        ),
        fuzzed(
            "availability",
            "node_inputs/a-clock-at-the-beginning-of-time",
            "A clock at the lowest possible time caused an overflow, which halted a node or moved the cluster's clock.",
        ),
        fuzzed(
            "availability",
            "node_inputs/a-late-run-at-the-end-of-time",
            "A late run at the highest possible time kept the leader in a busy loop.",
        ),
    ]


def bugs_of_plans() -> list[Bug]:
    bugs = []
    for path in sorted((ROOT / "sim/corpus").glob("*.plan")):
        text, name = path.read_text(), path.relative_to(ROOT)
        if not re.search(r"^# bug\b", text, re.MULTILINE):
            continue
        bug = re.search(r"^# bug \((\w+)\): (.+)", text, re.MULTILINE)
        if not bug or bug[1] not in KINDS:
            sys.exit(f"{name}: expected `# bug (KIND): TEXT`, where KIND is one of {', '.join(KINDS)}")
        finder = re.search(r"^# found by: (.+)", text, re.MULTILINE)
        bugs.append(Bug(bug[1], bug[2], finder[1] if finder else "", f"make replay PLAN={name}"))
    return bugs


def table(bugs: list[Bug]) -> str:
    rows = ["| what a user would have seen | found by | replay |", "|---|---|---|"]
    for bug in bugs:
        finder = f"{bug.finder}, input `{bug.input}`" if bug.input else bug.finder
        cells = [bug.effect.replace("|", "\\|"), finder or "not recorded", f"`{bug.command}`"]
        rows.append(f"| {' | '.join(cells)} |")
    return "\n".join(rows) + "\n"


def page() -> str:
    bugs = sorted(bugs_of_plans() + bugs_without_plans(), key=lambda bug: list(KINDS).index(bug.kind))
    found = [bug for bug in bugs if bug.finder in (SIMULATION, FUZZING, MODEL)]
    count = [bug.finder for bug in found].count
    parts = [INTRODUCTION.format(simulation=count(SIMULATION), fuzzing=count(FUZZING), model=count(MODEL))]
    for kind, heading in KINDS.items():
        parts += [f"## {heading}\n", table([bug for bug in found if bug.kind == kind])]
    return "\n".join([*parts, OTHERS, table([bug for bug in bugs if bug not in found])])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the page is out of date")
    if not parser.parse_args().check:
        (ROOT / PAGE).write_text(page())
    elif (ROOT / PAGE).read_text() != page():
        sys.exit(f"{PAGE} is out of date: run make bugs")


if __name__ == "__main__":
    main()
