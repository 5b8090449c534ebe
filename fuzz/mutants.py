#!/usr/bin/env python3
"""Shows that the fuzz target cluster finds each planted fault of the consensus crate and of openraft.

Each search begins with an empty corpus. An input counts only if it passes without the fault.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from run import HERE, TUNING, build, host

ROOT = HERE.parent
PATCH = ROOT / "sim/src/planted/openraft.patch"
COPY = HERE / "target/planted"

# Each snapshot of the target has the history, so none is withheld. `make mutants` finds this fault.
OUT_OF_REACH = {"snapshot-sent-without-history"}


def plant() -> None:
    """Updates the copy of the sources that has all faults. Unchanged files keep their times, for cargo."""
    command = ["cargo", "metadata", "--format-version=1", "--filter-platform", host()]
    packages = json.loads(subprocess.check_output(command, cwd=HERE))["packages"]
    openraft = next(Path(it["manifest_path"]).parent for it in packages if it["name"] == "openraft")
    with tempfile.TemporaryDirectory() as directory:
        tree, tool = Path(directory, "tree"), Path(directory, "plant")
        shutil.copytree(ROOT, tree, ignore=shutil.ignore_patterns(".*", "target", "node_modules", "found"))
        shutil.copytree(openraft, tree / "openraft")
        subprocess.run(["patch", "-sp1", "--batch", "--fuzz=0", "-i", PATCH], cwd=tree / "openraft", check=True)
        subprocess.run(["rustc", "--edition=2024", HERE / "plant.rs", "-o", tool], check=True)
        subprocess.run([tool, tree], cwd=ROOT, check=True)
        for old in COPY.glob("src/**/*.rs"):
            if not (tree / old.relative_to(COPY)).exists():
                old.unlink()
        for new in filter(Path.is_file, tree.rglob("*")):
            old = COPY / new.relative_to(tree)
            if not old.exists() or old.read_bytes() != new.read_bytes():
                old.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(new, old)


def faults() -> dict[str, str]:
    """Returns the name of each fault in the copy, with the environment variable that plants it."""
    names = dict(re.findall(r'(\w+) = "([\w-]+)",', (ROOT / "src/base/src/planted.rs").read_text()))
    sources = "".join(path.read_text() for path in COPY.glob("src/consensus/src/**/*.rs"))
    own = {names[it]: "CRONCLAVE_FAULT" for it in re.findall(r"is_planted\([\w:]*Fault::(\w+)", sources)}
    return own | dict.fromkeys(re.findall(r'planted::is\("([\w-]+)"', PATCH.read_text()), "CRONCLAVE_OPENRAFT_FAULT")


def search(program: Path, fault: str, variable: str, seed: int, inputs: int) -> bool:
    """Fuzzes with one fault, and prints the result. Returns whether the fault was found."""
    found = HERE / "artifacts/mutants" / fault
    found.parent.mkdir(parents=True, exist_ok=True)
    found.unlink(missing_ok=True)
    options = [f"-seed={seed}", f"-runs={inputs}", "-timeout=60", "-print_funcs=0", "-print_final_stats=1"]
    command = [str(program), *options, *TUNING["cluster"], f"-exact_artifact_path={found}"]
    variables = os.environ | {variable: fault, "RUST_BACKTRACE": "0"}
    output = subprocess.run(command, env=variables, capture_output=True, errors="replace", check=False).stderr
    count, panic = re.search(r"executed_units: (\d+)", output), re.search(r"panicked at .*\n(.*)", output)
    if not count or not panic:
        print(f"{fault:32}NOT FOUND", output[-2000:] if found.exists() or not count else "", flush=True)
        return False
    is_innocent = subprocess.run([program, found], env=variables | {variable: ""}, capture_output=True).returncode != 0
    print(f"{fault:32}{count[1]:>7}  {'FAILS WITHOUT THE FAULT: ' * is_innocent}{panic[1][:120]}", flush=True)
    return not is_innocent


def main() -> None:
    """Runs the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("faults", nargs="*", help="only these faults")
    parser.add_argument("--seed", type=int, default=1, help="seed of each search (1)")
    parser.add_argument("--inputs", type=int, default=100_000, help="most inputs for one fault (100000)")
    options = parser.parse_args()
    plant()
    known = faults()
    if unknown := set(options.faults) - set(known):
        parser.error(f"{', '.join(sorted(unknown))} is not one of: {', '.join(sorted(known))}")
    patched = '--config=patch.crates-io.openraft.path="../openraft"'
    program = build("cluster", "--features=planted", patched, package=COPY / "fuzz")
    print(f"{'fault':32} inputs  violation")
    wanted = options.faults or sorted(set(known) - OUT_OF_REACH)
    results = [search(program, it, known[it], options.seed, options.inputs) for it in wanted]
    print(f"{sum(results)} of {len(results)} faults were found. Their inputs are in fuzz/artifacts/mutants")
    if not options.faults:
        print(f"not searched, because the target cannot reach it: {', '.join(sorted(OUT_OF_REACH))}")
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
