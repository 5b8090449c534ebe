#!/usr/bin/env python3
"""Prints the libraries of the binary as a CycloneDX document: sbom.py [FEATURES OF cargo tree ...].

Cargo says which libraries are in it and their licences, Cargo.lock has their checksums."""

import json
import pathlib
import re
import subprocess
import sys
import tomllib

root = pathlib.Path(__file__).resolve().parent.parent
locked = {
    (package["name"], package["version"]): package
    for package in tomllib.loads((root / "Cargo.lock").read_text())["package"]
}
tree = subprocess.run(
    ["cargo", "tree", "--locked", "--package", "cronclave", "--edges", "normal", "--prefix", "none"]
    + ["--format", "{p}\t{l}", *sys.argv[1:]],
    cwd=root,
    check=True,
    stdout=subprocess.PIPE,
    text=True,
).stdout


def component(line):
    package, _, licence = line.removesuffix(" (*)").partition("\t")
    name, version = package.split(" ")[:2]
    version = version.removeprefix("v")
    purl = f"pkg:cargo/{name}@{version}"
    found = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    if licence:
        # An old way to say OR.
        found["licenses"] = [{"expression": licence.replace("/", " OR ")}]
    if checksum := locked[name, version].get("checksum"):
        found["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return found


components = {found["purl"]: found for found in map(component, tree.splitlines())}
own = next(found for found in components.values() if found["name"] == "cronclave")
del components[own["purl"]]
# The editor of the web UI.
bundle = (root / "src/http/ui/static/codemirror.min.js").read_text()
for name, version, licence in re.findall(r"^Package: (\S+) (\S+) (.+)$", bundle, re.MULTILINE):
    purl = f"pkg:npm/{name.replace('@', '%40')}@{version}"
    components[purl] = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    components[purl]["licenses"] = [{"expression": licence}]
document = {
    "bomFormat": "CycloneDX",
    "specVersion": "1.5",
    "version": 1,
    "metadata": {"component": own | {"type": "application"}},
    "components": [components[purl] for purl in sorted(components)],
}
print(json.dumps(document, indent=1))
