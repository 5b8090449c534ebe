"""The disk of a machine: ext4 on a loop device, or tmpfs on a system without loop devices."""

import errno
import fcntl
import os
import struct
import threading
from pathlib import Path

from system import run

# Enough for the execution history of the longest run, and for its snapshots.
SIZE = 256 << 20

# From linux/ext4.h: stops a file system at once, and writes neither its journal nor any data.
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2


class Disk:
    """A file system at `path`. `limitation` says why it cannot lose power, if it cannot."""

    def __init__(self, path):
        self.path, self.image = path, path.with_suffix(".ext4")
        # Held while files are read, and while the file system is not mounted.
        self.lock = threading.Lock()
        self.limitation = None
        self.losses = 0
        path.mkdir()
        with open(self.image, "wb") as image:
            image.truncate(SIZE)
        run("mkfs.ext4", "-q", "-b", 4096, "-m", 0, "-N", 2048, self.image)
        try:
            self._mount()
        except OSError as error:
            self.limitation = str(error).splitlines()[0]
            run("mount", "-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", path)

    def _mount(self):
        # Without these options, ext4 writes much by itself that a program forgot to sync.
        run("mount", "-t", "ext4", "-o", "loop,noauto_da_alloc,commit=600", self.image, self.path)

    def fill(self):
        """Takes all free space."""
        with open(self.path / "filler", "ab") as filler:
            step = SIZE
            while step >= 4096:
                try:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def free(self):
        """Gives back the space that `fill` took, durably."""
        with open(self.path / "filler", "wb") as filler:
            os.fsync(filler.fileno())

    def cut_power(self):
        """Loses what was not synced. No process may be using the disk."""
        # Shows that the cut has an effect.
        unsynced = self.path / f"unsynced-{os.urandom(4).hex()}"
        with self.lock:
            unsynced.touch()
            self._shut_down()
            run("umount", self.path)
            self._mount()
        self.losses += not unsynced.exists()

    def _shut_down(self):
        root = os.open(self.path, os.O_RDONLY)
        try:
            device = os.fstat(root).st_dev
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            if Path(backing.read_text().strip()).name != self.image.name:
                raise OSError(f"{self.path} is not the file system in {self.image}")
            fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
        finally:
            os.close(root)
