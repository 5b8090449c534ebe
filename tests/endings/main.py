"""Crosses shapes of commands with endings and nodes. No run may end while its work holds a lock."""

import argparse
import itertools
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from nodes import CGROUP, Cluster, prepare
from overlaps import ALLOWED
from servers import Failure
from table import ENDINGS, NODES, SAMPLE, SHAPES, Case
from trial import Run, Spoiled, Trial

# How often a trial is begun if its runs end before the event under test.
TRIES_MAX = 3


def attempt(cases: list[Case], number: int, is_verbose: bool) -> tuple[list[Run], list[str]]:
    """Performs one trial, and prints its result. Returns its runs and their faults."""
    title, begun = f"{cases[0].ending}, {cases[0].node}", time.monotonic()
    cluster = Cluster(NODES[cases[0].node])
    trial = Trial(cluster, cases, patience=number)
    try:
        trial.perform()
        faults = [f"{it.case}: {'; '.join(found)}" for it in trial.runs if (found := it.faults())]
    except Failure as failure:
        if isinstance(failure, Spoiled) and number < TRIES_MAX:
            print(f"{title}: trying again: {failure}")
            return attempt(cases, number + 1, is_verbose)
        faults = [f"{title}: {failure}"]
    overlaps = sum(it.has_overlapped() for it in trial.runs)
    lines = [
        f"{title}: {len(cases)} cases, {overlaps} overlaps, {len(faults)} failed, {time.monotonic() - begun:.0f} s"
    ]
    if is_verbose:
        lines += [f"  {it}" for it in trial.runs if it.record]
    lines += [f"  FAILED: {it}" for it in faults]
    if faults:
        kept = tempfile.mkdtemp(prefix="endings-")
        for log in cluster.folder.glob("*.log"):
            shutil.copy(log, kept)
        lines.append(f"  The logs are in {kept}")
    # One write, since other threads print too.
    sys.stdout.write("\n".join(lines) + "\n")
    for name in ("server", "agent"):
        shutil.rmtree(cluster.folder / name, ignore_errors=True)
    return trial.runs, faults


def main() -> int:
    """Returns the exit code: 1 if a promise is broken, or if the list of allowed overlaps is too long."""
    parser = argparse.ArgumentParser(prog="run.sh", description=__doc__)
    parser.add_argument("--sample", action="store_true", help="only the endings and nodes of the gate")
    for name, choices in [("shape", list(SHAPES)), ("ending", list(ENDINGS)), ("node", list(NODES))]:
        parser.add_argument(f"--{name}", action="append", choices=choices, help=f"only this {name}; repeatable")
    parser.add_argument("--jobs", type=int, default=4, choices=range(1, 17), metavar="1..16", help="clusters at a time")
    parser.add_argument("--verbose", action="store_true", help="print how each run has ended")
    options = parser.parse_args()
    prepare()
    trials = []
    for ending, node in itertools.product(options.ending or ENDINGS, options.node or NODES):
        if (CGROUP or not NODES[node].has_cgroups) and (not options.sample or (ending, node) in SAMPLE):
            leases = [True, False] if ENDINGS[ending].without_lease else [True]
            trials.append([Case(shape, ending, node, it) for it in leases for shape in options.shape or SHAPES])
    if not trials:
        parser.error("these options leave no case that can run here")
    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(lambda cases: attempt(cases, 1, options.verbose), trials))
    runs = [run for some, _ in results for run in some]
    failures = sum(len(faults) for _, faults in results)
    overlapped = [it.case for it in runs if it.has_overlapped()]
    if len(trials) == len(ENDINGS) * len(NODES) and not options.shape:
        for entry in ALLOWED:
            if unused := entry.unused(overlapped):
                failures += 1
                print(f"FAILED: no overlap with {', '.join(unused)}; narrow this entry of overlaps.py: {entry.why}")
    verdict = f"FAILED {failures} times" if failures else "all is well"
    print(f"endings: {len(runs)} cases, {len(overlapped)} overlaps: {verdict}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
