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

# An input of these targets passes thousands of edges. Weighing them takes half of the time, and
# counting how often each is passed keeps inputs that reach nothing new.
TUNING = {
    "cluster": ["-entropic=0", "-use_counters=0", "-max_len=168", "-mutate_depth=2"],
    "node_inputs": ["-entropic=0", "-use_counters=0"],
}

# Seconds between two lines of progress.
PROGRESS_EVERY = 10

# The most files whose new lines are printed. The written report has all.
FILES_SHOWN = 15


def host() -> str:
    """Returns the platform for which rustc compiles."""
    return subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()


def build(target: str, *arguments: str, is_sanitized: bool = False, package: Path = HERE) -> Path:
    """Returns the path of the instrumented program. All targets and copies of the package share their libraries."""
    directory = Path("target", "asan" if is_sanitized else "plain")
    variables = {"RUSTC_WRAPPER": str(HERE / "instrument.sh"), "RUSTFLAGS": ""}
    variables["CARGO_BUILD_BUILD_DIR"] = str(HERE / directory)
    if is_sanitized:
        variables |= {"RUSTC_BOOTSTRAP": "1", "RUSTFLAGS": "-Zsanitizer=address --cfg address_sanitizer"}
    command = ["cargo", "build", "--release", "--bin", target, "--target", host(), f"--target-dir={directory}"]
    if needed := re.search(rf'/{target}\.rs"\nrequired-features = \["(\w+)"', (HERE / "Cargo.toml").read_text()):
        command += ["--features", needed[1]]
    if subprocess.run([*command, *arguments], cwd=package, env=os.environ | variables, check=False).returncode:
        sys.exit(2)
    return package / directory / host() / "release" / target


def check_shared_build() -> None:
    """Exits if a library has other features for some targets, so that it would be compiled again."""

    def libraries(feature: str) -> set[str]:
        command = ["cargo", "tree", "--edges=normal,build", "--prefix=none", "--format={p} {f}", "--features", feature]
        lines = subprocess.check_output(command, cwd=HERE, text=True).replace(" (*)", "").splitlines()
        return {line for line in lines if line.split()[0] not in ("cronclave", "cronclave-fuzz")}

    if different := sorted((libraries("") | libraries("core")) - libraries("server")):
        sys.exit(f"fuzz: the shell turns on more features of {different}. Add them to fuzz/Cargo.toml")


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
    """Returns the innermost line of the product at each address that has one. Debug and Display do not count."""
    command = [shutil.which("llvm-addr2line") or "addr2line", "-a", "-f", "-i", "-e", program]
    output = subprocess.check_output(command, input="".join(f"{it:#x}\n" for it in addresses), text=True)
    pattern = re.compile(re.escape(f"{HERE.parent}/") + r"(src/\S+\.rs):([1-9]\d*)")
    lines, address = {}, None
    for line in output.splitlines():
        if line.startswith("0x"):
            address = int(line, 16)
        elif re.search(r"(^|\d)fmt(<|17h|$)", line):
            address = None
        elif address and (found := pattern.match(line)) and not re.search("fuzzing|simulator", found[1]):
            lines.setdefault(address, (found[1], int(found[2])))
    return lines


def by_file(lines):
    """Returns the sorted numbers of these lines for each file."""
    files = collections.defaultdict(list)
    for file, number in sorted(lines):
        files[file].append(str(number))
    return files


def groups(file: str) -> tuple[str, str, str]:
    """Returns the rows of the report in which a file counts: its crate, its module, and the total."""
    parts = file.split("/")
    return "/".join(parts[:2]), "/".join(parts[:4]), "total"


def report(program, before, after):
    """Prints the reached lines by module. Only lines at which a branch begins are counted."""
    lines = source_lines(program, after)
    known = set(lines.values())
    reached = {line for address, line in lines.items() if after[address]}
    new = reached - {line for address, line in lines.items() if before[address]}
    if not reached:
        sys.exit(f"fuzz: no line of the product was reached, or addr2line cannot read {program}")
    columns = [
        collections.Counter(name for file, _ in column for name in groups(file)) for column in (known, reached, new)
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
    parser.add_argument("target", choices=TARGETS, nargs="?", default="cluster")
    parser.add_argument("--seconds", type=int, default=60, help="duration (60)")
    parser.add_argument("--asan", action="store_true", help="build with the address sanitizer")
    parser.add_argument("--minimize", action="store_true", help="only delete found inputs that add nothing")
    parser.add_argument("--check", action="store_true", help="only check that all targets share their libraries")
    options = parser.parse_args()
    if options.check:
        check_shared_build()
        return
    if options.seconds < 1:
        parser.error(f"--seconds is {options.seconds}, but must be at least 1")
    program = build(options.target, is_sanitized=options.asan)
    found = HERE / "found" / options.target
    found.mkdir(parents=True, exist_ok=True)
    if options.minimize:
        needed = Path(tempfile.mkdtemp(dir=found.parent))
        libfuzzer(program, "-merge=1", *TUNING.get(options.target, []), needed, found)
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
