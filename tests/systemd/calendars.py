#!/usr/bin/env python3
"""Imports random timers, and compares their next times with those of `systemd-analyze calendar`.

Usage: calendars.py BINARY [IP [COUNT]]. Starts a server on IP, and saves no job. Installs Debian's
package systemd if it is missing.
"""

import datetime
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

binary = os.path.abspath(sys.argv[1])
ip = sys.argv[2] if len(sys.argv) > 2 else "127.63.0.9"
count = int(sys.argv[3]) if len(sys.argv) > 3 else 500
url, TIMES = f"http://{ip}:8080", 10
random.seed(1)


def numbers(low, high):
    def item():
        first, last = sorted(random.sample(range(low, high + 1), 2))
        step = random.randint(1, last - first)
        return random.choice(
            [f"{last}", f"{first:02}", f"{first}..{last}", f"{first}/{step}", f"{first}..{last}/{step}"]
        )

    return random.choice(["*", str(random.randint(low, high)), item(), f"{item()},{item()}"])


def event():
    weekdays = random.choice(["", "", "", "Mon", "sunday", "Mon..Fri", "Tue,Thu-Sun", "Wed,"])
    day = random.choice([f"-{numbers(1, 31)}", f"~{numbers(1, 28)}"])
    date = random.choice(["", f"*-{numbers(1, 12)}{day}", f"{numbers(1, 12)}{day}"])
    clock = f"{numbers(0, 23)}:{numbers(0, 59)}"
    clock = random.choice(["" if date else "0:0", "12:30", clock, f"{clock}:{numbers(0, 59)}"])
    # These zones have no clock changes, which are handled differently on purpose.
    zone = random.choice(["", "", "UTC", "Asia/Kolkata", "Pacific/Honolulu"])
    return " ".join(filter(None, [weekdays, date, clock, zone]))


def systemd_times(text, now):
    command = ["systemd-analyze", "calendar", f"--iterations={TIMES}", f"--base-time=@{now}", text]
    done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "TZ": "UTC"})
    return None if done.returncode else re.findall(r"(?:elapse|#\d+): \w+ (\S+ \S+) UTC", done.stdout)


def is_confirmed(text, got, expected):
    """systemd 252 skips days in January when a step leads past the end of the year, but finds them from close by."""
    before = lambda it: int(datetime.datetime.fromisoformat(it + "+00:00").timestamp()) - 1
    return (
        len(got) == TIMES
        and all(it in got or it > got[-1] for it in expected)
        and all(systemd_times(text, before(it))[:1] == [it] for it in got)
    )


def own_times(schedule):
    """Returns the second in which the server was asked, and the next times."""
    query = urllib.parse.urlencode({"schedule": schedule, "timezone": "UTC"})
    for _ in range(20):
        now = int(time.time())
        times = json.load(urllib.request.urlopen(f"{url}/v1/schedule?{query}"))["next"]
        if now == int(time.time()):
            return now, [it["due"].replace("T", " ").rstrip("Z") for it in times]
    sys.exit("the server answers too slowly")


if not shutil.which("systemd-analyze"):
    subprocess.run("apt-get update -q && apt-get install -yq systemd", shell=True, check=True)
events = "minutely hourly daily weekly monthly quarterly semiannually yearly @2000000000".split()
events += ["Mon 32-02..03-* 4:00 Europe/Vienna", "2032,2033-02~1", "Mon *-05~07/1", "Fri *-*-13"]
events += [event() for _ in range(count)]
with tempfile.TemporaryDirectory() as work:
    pathlib.Path(work, "a.service").write_text("[Service]\nExecStart=true\n")
    for number, text in enumerate(events):
        pathlib.Path(work, f"{number:05}.timer").write_text(f"[Timer]\nUnit=a.service\nOnCalendar={text}\n")
    server = subprocess.Popen(
        [
            binary,
            "agent",
            "--server",
            "--bootstrap-expect=1",
            f"--bind-addr={ip}:8946",
            f"--http-addr={ip}:8080",
            f"--data-dir={work}/data",
            "--log-level=error",
        ]
    )
    try:
        for _ in range(100):
            try:
                urllib.request.urlopen(f"{url}/health?ready")
                break
            except OSError:
                time.sleep(0.3)
        report = json.loads(subprocess.check_output([binary, "import", "systemd", work, "--json", "--addr", url]))
        same = different = 0
        for text, entry in zip(events, report["jobs"], strict=True):
            now, got = own_times(entry["job"]["schedule"]) if entry["result"] == "new" else (0, entry["notes"])
            expected = systemd_times(text, now)
            if expected is None:
                continue
            expected = [it for it in expected if it < "2101"]
            if got == expected or (now and is_confirmed(text, got, expected)):
                same += 1
            else:
                different += 1
                print(f"{text}\n  systemd:   {expected}\n  cronclave: {got}")
    finally:
        server.kill()
        server.wait()
print(f"{same} equal, {different} different, {len(events) - same - different} rejected by systemd")
sys.exit(different > 0 or same == 0)
