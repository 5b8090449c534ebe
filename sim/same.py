#!/usr/bin/env python3
"""Shows that the working tree behaves like the commit BASE: the simulators of both run the same plans, and all outputs
and states of their nodes have to be equal, byte for byte.

Exit codes: 0 all runs are equal; 1 a run differs or crashes; 2 the comparison could not be made."""

import argparse
import difflib
import hashlib
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NoReturn

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve()
SUBCOMMAND = "sim/src/bin/cronclave-sim/digest.rs"

FIRST_SEED = 1
# Most generated plans begin at the newest level. One seed in this many is moved to an older one.
OLD_LEVEL_EVERY = 10
OLD_LEVELS = range(1, 9)
# Outputs that say more to a reader than the frame or log record that differs before them.
READABLE = ("history", "launch", "kill", "reply", "event", "notification")
DIFF_LINES = 40
LINE_WIDTH = 200


def fail(message: str) -> NoReturn:
    print(f"same: {message}", file=sys.stderr)
    sys.exit(2)


def git(*arguments: str) -> bytes | None:
    done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True)
    return None if done.returncode else done.stdout


def build(source: Path, cargo: str, environment: dict[str, str]) -> Path:
    """Builds the simulator as the tests do. `--examples` selects the same features of libraries."""
    command = [cargo, "build", "--locked", "--profile", "test", "--features", "sim"]
    command += ["--bin", "cronclave-sim", "--examples", "--manifest-path", str(source / "Cargo.toml")]
    if subprocess.run([*command, "--target-dir", TARGET], cwd=ROOT, env=os.environ | environment).returncode:
        fail(f"the simulator in {source} does not compile")
    return TARGET / "debug/cronclave-sim"


def program_of(revision: str) -> Path:
    """Returns the simulator of a commit, which is built once."""
    found = git("rev-parse", "--verify", f"{revision}^{{commit}}") or fail(f"{revision!r} is not a commit")
    commit = found.decode().strip()
    program = TARGET / "same" / commit / "cronclave-sim"
    if program.exists():
        return program
    if git("cat-file", "-e", f"{commit}:{SUBCOMMAND}") is None:
        first = git("log", "-1", "--diff-filter=A", "--format=%h", "--", SUBCOMMAND) or b"a later commit"
        fail(f"the simulator of {revision} has no command `digest`: the oldest usable BASE is {first.decode().strip()}")
    program.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=program.parent) as source:
        # With the times of the commit (no -m), cargo would reuse the build of another BASE.
        subprocess.run(["tar", "-xmC", source], input=git("archive", commit), check=True)
        # Under another wrapper our crates get other file names, so only the libraries are shared with the working tree.
        build(Path(source), os.environ.get("CARGO") or "cargo", {"RUSTC_WORKSPACE_WRAPPER": "env"}).replace(program)
    return program


def with_option(plan: str, name: str, value: str | None) -> str:
    plan = re.sub(rf"(?m)^{name} .*\n", "", plan)
    return plan if value is None else re.sub(r"(?m)^(?=t=)", f"{name} {value}\n", plan, count=1)


@dataclass
class Run:
    digest: str | None
    # A violation, or why there is no digest.
    problem: str
    seconds: float
    cached: bool = False


class Side:
    """A simulator. Each run is a process, so a crash ends no other. Results are cached by program and plan."""

    def __init__(self, program: Path, scratch: Path, planted: str | None = None) -> None:
        if not program.is_file() or not os.access(program, os.X_OK):
            fail(f"{program} is not a program")
        # A copy, because cargo may replace the original during the comparison.
        self.program = Path(shutil.copy(program, scratch))
        if subprocess.run([self.program, "digest", "--help"], capture_output=True).returncode:
            fail(f"{program} has no command `digest`: use the simulator of a later commit")
        self.planted = planted
        self.cache = TARGET / "same/digests" / hashlib.sha256(self.program.read_bytes()).hexdigest()[:32]
        self.cache.mkdir(parents=True, exist_ok=True)

    def call(self, plan: str, *options: str) -> tuple[list[str], float]:
        """Returns the lines that `digest` prints, and its processor time."""
        with tempfile.NamedTemporaryFile("w", suffix=".plan") as file:
            print(with_option(plan, "mutant", self.planted), file=file, end="", flush=True)
            command = [str(self.program), "digest", file.name, *options]
            with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
                lines = [line.rstrip("\n") for line in process.stdout or []]
                usage = os.wait4(process.pid, 0)[2]
        return lines, usage.ru_utime + usage.ru_stime

    def run(self, plan: str) -> Run:
        entry = self.cache / hashlib.sha256(f"{self.planted}\n{plan}".encode()).hexdigest()[:32]
        try:
            return Run(**json.loads(entry.read_text()) | {"cached": True})
        except (OSError, ValueError):
            lines, seconds = self.call(plan)
        digest = next((line for line in lines if line.startswith("digest ")), None)
        problem = " ".join(line for line in lines if line != digest).strip()
        if digest is None:
            return Run(None, problem or "the simulator was killed", seconds)
        run = Run(digest, problem, seconds)
        entry.write_text(json.dumps(asdict(run)))
        return run

    def outputs(self, plan: str) -> list[str]:
        return [line for line in self.call(plan, "--outputs")[0] if re.fullmatch(r"[\d.]+s n\d+ \S+ \w{16}", line)]

    def contents(self, plan: str, number: int) -> list[str]:
        lines = itertools.dropwhile(lambda it: it != f"output {number}", self.call(plan, "--show", str(number))[0])
        text, joined = "\n".join(itertools.takewhile(lambda it: not it.startswith("digest "), lines)), 1
        while joined:
            # Puts wrappers such as `Some(Term(2))` on one line.
            text, joined = re.subn(r"\(\n +(.*),\n *\)", r"(\1)", text)
        return text.splitlines()[1:]


def plans(base: Side, seeds: int, only: str) -> dict[str, str]:
    """Returns the stored plans of the working tree, and the plans that BASE generates, by name."""
    stored = [it.relative_to(ROOT) for of in ("corpus", "scenarios") for it in (ROOT / "sim" / of).rglob("*.plan")]
    found = {str(path): (ROOT / path).read_text() for path in sorted(stored) if re.search(only, str(path))}
    for seed in range(FIRST_SEED, FIRST_SEED + seeds):
        if re.search(only, name := f"seed-{seed}"):
            found[name] = subprocess.check_output([base.program, "plan", str(seed)], text=True)
            if seed % OLD_LEVEL_EVERY == 0:
                found[name] = with_option(
                    found[name], "level", str(OLD_LEVELS[seed // OLD_LEVEL_EVERY % len(OLD_LEVELS)])
                )
    return found


def explain(name: str, plan: str, sides: tuple[Side, Side]) -> None:
    """Prints the first output that differs, and the first readable one if that is another."""
    saved = TARGET / "same/differs.plan"
    saved.write_text(plan)
    print(f"\n{name}, saved as {saved}")
    everything = [list(enumerate(side.outputs(plan))) for side in sides]
    readable = [[it for it in outputs if it[1].split()[2] in READABLE] for outputs in everything]
    if everything[0] == everything[1]:
        print("All outputs are equal: the simulators drew other random numbers, or their checkers disagree.")
    shown = None
    for title, outputs in (("output", everything), ("output that users see", readable)):
        pairs = itertools.zip_longest(*outputs, fillvalue=(sys.maxsize, "the run has ended"))
        pair = next((pair for pair in pairs if pair[0][1] != pair[1][1]), shown)
        if pair is None or pair == shown:
            return
        shown = pair
        print(f"\nFirst differing {title}:\n--- base: {pair[0][1]}\n+++ tree: {pair[1][1]}")
        old, new = (side.contents(plan, number) for side, (number, _) in zip(sides, pair))
        for line in (list(difflib.unified_diff(old, new, lineterm="", n=6))[2:] or old)[:DIFF_LINES]:
            print(line[:LINE_WIDTH])


def compare(chosen: dict[str, str], sides: tuple[Side, Side], jobs: int) -> bool:
    results: list[tuple[Run, Run]] = []
    different: list[str] = []
    crashed = 0
    pool = ThreadPoolExecutor(jobs)
    try:
        for name, (old, new) in zip(chosen, pool.map(lambda it: (sides[0].run(it), sides[1].run(it)), chosen.values())):
            results.append((old, new))
            if old.digest is None or new.digest is None:
                crashed += 1
                print(f"{name}: NO DIGEST")
            elif (old.digest, bool(old.problem)) != (new.digest, bool(new.problem)):
                different.append(name)
                print(f"{name}: DIFFERS")
            problems = {"both": old} if old.problem == new.problem else {"base": old, "tree": new}
            for label, run in problems.items():
                if run.problem:
                    print(f"{name}: {label}: {run.problem[: 3 * LINE_WIDTH]}")
            if different == [name]:
                explain(name, chosen[name], sides)
                print()
            if len(results) % 50 == 0:
                print(f"{len(results)} of {len(chosen)} plans")
            sys.stdout.flush()
    finally:
        pool.shutdown(cancel_futures=True)
    for label, runs in zip(("base", "tree"), zip(*results)):
        seconds, cached = sum(it.seconds for it in runs), sum(it.cached for it in runs)
        print(f"{label}: {seconds:.1f} s of processor time, {cached} of {len(runs)} runs from the cache")
    equal = len(results) - len(different) - crashed
    print(f"same: {equal} equal, {len(different)} different, {crashed} without a digest")
    return equal == len(results)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    base = parser.add_mutually_exclusive_group(required=True)
    base.add_argument("base", nargs="?", metavar="BASE", help="the commit to compare with")
    base.add_argument("--base-program", type=Path, metavar="FILE", help="a built cronclave-sim instead of BASE")
    parser.add_argument("--program", type=Path, metavar="FILE", help="a built cronclave-sim instead of the tree's")
    parser.add_argument("--seeds", type=int, default=300, metavar="N", help="number of seeds (default: 300)")
    parser.add_argument("--only", default="", metavar="REGEX", help="selects plans by path, or as seed-7")
    parser.add_argument("--plant", metavar="FAULT", help="plants a fault on the side of the working tree")
    parser.add_argument("--jobs", type=int, default=2, metavar="N", help="number of parallel runs (default: 2)")
    given = parser.parse_args()
    try:
        re.compile(given.only)
    except re.error as error:
        fail(f"--only {given.only!r} is not a regular expression: {error}")
    with tempfile.TemporaryDirectory() as scratch:
        old = Side(given.base_program or program_of(given.base), Path(scratch, "base"))
        chosen = plans(old, given.seeds, given.only) or fail(f"no plan or seed matches {given.only!r}")
        new = Side(given.program or build(ROOT, ".ci/cargo", {}), Path(scratch, "tree"), given.plant)
        return 0 if compare(chosen, (old, new), max(given.jobs, 1)) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (BrokenPipeError, KeyboardInterrupt):
        fail("interrupted: the next call continues from the cache")
