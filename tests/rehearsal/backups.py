#!/usr/bin/env python3
"""Prints a made-up backup: `backups.py shop` is sim/scenarios/shop.jsonl, `backups.py 1000` has 1,000 random jobs."""

import json
import random
import sys

NODES = {"s1": "a", "s2": "b", "s3": "c", "web1": "a", "web2": "b", "db2": "b"}


def job(name, schedule, role, seconds, **options):
    yield {
        "job": {
            "name": name,
            "schedule": schedule,
            "tags": {"role": role},
            **options,
            "executor": "shell",
            "executor_config": {"command": name},
        }
    }
    yield {
        "execution": {
            "job_name": name,
            "outcome": "succeeded",
            "started_at": "2026-12-22T00:00:00Z",
            "finished_at": "2026-12-22T00:%02d:%06.3fZ" % divmod(seconds, 60),
        }
    }


def shop():
    heavy = {"metadata": {"heavy": "yes"}}
    yield {"limit": {"label": "heavy", "max": 1}}
    yield from job("db-backup", "30 0 * * *", "db:1", 2700, retries=1, **heavy)
    yield from job("nightly-export", "0 2 * * *", "db:1", 2400, **heavy)
    yield from job("sales-report", "", "web:1", 240, parents=["nightly-export"])
    yield from job("search-index", "30 2 * * *", "web:1", 900, **heavy)
    yield from job("send-invoices", "0 6 * * MON-FRI", "web:1", 420, expect_end_by="10m")
    yield from job("sync-stock", "2/15 * * * *", "web:1", 95, concurrency="forbid")
    yield from job("rotate-logs", "0 0 * * *", "web", 12)


def many(count):
    """Of 100 jobs, 1 runs each minute, 9 every 5 and 15 every 15 minutes, 35 hourly and 40 daily, for 0.1 s to 5 min."""
    chance = random.Random(1)
    schedules = ["* * * * *"] + ["*/5 * * * *"] * 9 + ["H/15 * * * *"] * 15 + ["H * * * *"] * 35 + ["H H * * *"] * 40
    for number in range(count):
        role = chance.choice(["web:1", "web:1", "db"])
        yield from job(f"job-{number}", schedules[number % 100], role, 0.1 * 3000 ** chance.random())


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def text(lines):
    return "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)


def main(what="shop"):
    lines = [{"cronclave_backup": 1, "taken_at": "2026-12-23T22:59:30Z"}, {"timezone": "Europe/Berlin"}]
    for name, site in NODES.items():
        tags = {"server": "true"} if name[0] == "s" else {"role": name[:-1]}
        lines.append({"node": {"name": name, "tags": {"site": site, **tags}, "alive": True, "leader": name == "s1"}})
    lines += shop() if what == "shop" else many(int(what))
    lines.append({"end": {"lines": len(lines), "crc32c": f"{crc32c(text(lines).encode()):08x}"}})
    sys.stdout.write(text(lines))


if __name__ == "__main__":
    main(*sys.argv[1:])
