#!/usr/bin/env python3
"""Builds the target cluster for `cronclave-sim mutants --by fuzzer`, which then searches for each planted fault.

The arguments are the folder `fuzz` in the edited copy of the sources, and options for cargo.
Prints the path of the program and its options, one on each line.
"""

import sys
from pathlib import Path

from run import TUNING, build

if __name__ == "__main__":
    package, *options = sys.argv[1:]
    print(build("cluster", "--features=planted", *options, package=Path(package)), *TUNING["cluster"], sep="\n")
