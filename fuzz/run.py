#!/usr/bin/env python3
"""Builds a fuzz target, runs it, and reports which code it reaches and what of that is new."""

import argparse
import collections
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGETS = sorted(path.stem for path in HERE.glob("fuzz_targets/*.rs"))

# An input of node_inputs passes thousands of edges. Weighing them takes half of the time, and
# counting how often each is passed keeps inputs that reach nothing new.
TUNING = {"node_inputs": ["-entropic=0", "-use_counters=0"]}

# Seconds between two lines of progress.
PROGRESS_EVERY = 10

# The most files whose new lines are printed. The written report has all.
FILES_SHOWN = 15


def build(target, is_sanitized):
    """Returns the path of the instrumented program."""
    host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
    variables = {"RUSTC_WRAPPER": str(HERE / "instrument.sh"), "RUSTFLAGS": "", "FUZZ_COMPARES": ""}
    kind = "edges"
    # Traced comparisons find the keywords of a parser. The bytes of node_inputs only select.
    if target != "node_inputs":
        kind, variables["FUZZ_COMPARES"] = "compares", "1"
    if is_sanitized:
        kind += "-asan"
        variables |= {"RUSTC_BOOTSTRAP": "1", "RUSTFLAGS": "-Zsanitizer=address --cfg address_sanitizer"}
    directory = HERE / "target" / kind
    command = ["cargo", "build", "--release", "--bin", target, "--target", host, "--target-dir", directory]
    if "cronclave::fuzzing" not in (HERE / f"fuzz_targets/{target}.rs").read_text():
        command += ["--features", "server"]
    if subprocess.run(command, cwd=HERE, env=os.environ | variables, check=False).returncode:
        sys.exit(2)
    return directory / host / "release" / target


def libfuzzer(program, *arguments, **variables):
    """Runs the program, and shows its progress. Exits if an input fails."""
    artifacts = HERE / "artifacts" / program.name
    artifacts.mkdir(parents=True, exist_ok=True)
    command = [program, f"-artifact_prefix={artifacts}/", "-timeout=60", "-print_funcs=0", "-max_len=4096", *arguments]
    last, shown = collections.deque(maxlen=100), time.monotonic()
    with subprocess.Popen(command, stderr=subprocess.PIPE, errors="replace", env=os.environ | variables) as fuzzer:
        for line in fuzzer.stderr:
            status = re.match(r"#(\d+)\s+(\w+)\s+cov: (\d+).* corp: (\d+).* exec/s: (\d+)", line)
            if not status:
                last.append(line)
            elif not variables and (status[2] == "DONE" or time.monotonic() > shown + PROGRESS_EVERY):
                shown = time.monotonic()
                print(f"{status[1]:>10} inputs, {status[5]} a second, {status[4]} kept, {status[3]} edges", flush=True)
    if fuzzer.returncode:
        print(*last, sep="")
        sys.exit(f"fuzz: FAILED. `{program} FILE` repeats it. Keep the input in fuzz/corpus/{program.name}")


def edges(program, corpora):
    """Returns for the address of each edge whether an input in these directories reaches it."""
    with tempfile.NamedTemporaryFile("r") as listed:
        libfuzzer(program, "-runs=0", *corpora, FUZZ_EDGES=listed.name)
        return {int(address, 16): reached == "true" for address, reached in map(str.split, listed)}


def source_lines(program, addresses):
    """Returns the innermost line of the product at each address that has one."""
    command = [shutil.which("llvm-addr2line") or "addr2line", "-a", "-i", "-e", program]
    output = subprocess.check_output(command, input="".join(f"{it:#x}\n" for it in addresses), text=True)
    pattern = re.compile(re.escape(f"{HERE.parent}/") + r"(src/\S+\.rs):([1-9]\d*)")
    lines, address = {}, None
    for line in output.splitlines():
        if line.startswith("0x"):
            address = int(line, 16)
        elif (found := pattern.match(line)) and "fuzzing" not in found[1]:
            lines.setdefault(address, (found[1], int(found[2])))
    return lines


def by_file(lines):
    """Returns the sorted numbers of these lines for each file."""
    files = collections.defaultdict(list)
    for file, number in sorted(lines):
        files[file].append(str(number))
    return files


def report(program, before, after):
    """Prints the reached lines by module. Only lines at which a branch begins are counted."""
    lines = source_lines(program, after)
    known = set(lines.values())
    reached = {line for address, line in lines.items() if after[address]}
    new = reached - {line for address, line in lines.items() if before[address]}
    if not reached:
        sys.exit(f"fuzz: no line of the product was reached, or addr2line cannot read {program}")
    columns = [
        collections.Counter(name for file, _ in column for name in ("/".join(file.split("/")[:4]), "total"))
        for column in (known, reached, new)
    ]
    print(f"\n{'lines with a branch':40}{'linked':>8}{'reached':>9}{'new':>12}")
    for module in sorted(columns[1]):
        linked, hit, gained = (column[module] for column in columns)
        print(f"{module:40}{linked:8}{hit:9}{hit / linked:6.0%}{gained:6}")
    print("\nreached for the first time:" if new else "\nno line was reached for the first time")
    for file, numbers in sorted(by_file(new).items(), key=lambda it: -len(it[1]))[:FILES_SHOWN]:
        print(f"  {file}: {' '.join(numbers[:12])}{' ...' * (len(numbers) > 12)}")
    path = HERE / "coverage" / f"{program.name}.txt"
    path.parent.mkdir(exist_ok=True)
    with path.open("w") as written:
        for title, some in (("new", new), ("not reached", known - reached)):
            written.writelines(f"{title}: {file}: {' '.join(it)}\n" for file, it in by_file(some).items())
    print(f"all new lines, and those that were never reached: {path.relative_to(HERE.parent)}")


def main():
    """Runs the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", choices=TARGETS)
    parser.add_argument("--seconds", type=int, default=60, help="duration (60)")
    parser.add_argument("--asan", action="store_true", help="build with the address sanitizer")
    parser.add_argument("--minimize", action="store_true", help="only delete found inputs that add nothing")
    options = parser.parse_args()
    if options.seconds < 1:
        parser.error(f"--seconds is {options.seconds}, but must be at least 1")
    program = build(options.target, options.asan)
    found = HERE / "found" / options.target
    found.mkdir(parents=True, exist_ok=True)
    if options.minimize:
        needed = Path(tempfile.mkdtemp(dir=found.parent))
        libfuzzer(program, "-merge=1", needed, found)
        shutil.rmtree(found)
        print(f"{len(list(needed.rename(found).iterdir()))} inputs are left")
        return
    # New inputs go into the first directory, which is not committed.
    corpora = [found, HERE / "corpus" / options.target]
    before = edges(program, corpora)
    libfuzzer(program, f"-max_total_time={options.seconds}", *TUNING.get(options.target, []), *corpora)
    report(program, before, edges(program, corpora))


if __name__ == "__main__":
    main()
