"""A disk that has no name on the machine, so that it ends with the test. Needs root."""

import contextlib
import os
import tempfile
from pathlib import Path

from tests.harness.images import run

DISK_BYTES = 40 << 30
# The disk hides the sockets of the machine's own Docker.
DISK = Path("/run")


@contextlib.contextmanager
def private_disk():
    """Mounts `DISK` for this thread and its children. A tmpfs would not do, because the broker warns about such volumes."""
    with open("/proc/thread-self/ns/mnt") as original, contextlib.ExitStack() as stack:
        os.unshare(os.CLONE_NEWNS)
        stack.callback(return_to, original, os.getcwd())

        run("mount", "--make-rslave", "/")
        with tempfile.NamedTemporaryFile(prefix="yeoul-disk-") as file:
            file.truncate(DISK_BYTES)
            run("mkfs.ext4", "-q", "-O", "^has_journal", file.name)
            run("mount", "--no-mtab", "-o", "loop,nobarrier,noinit_itable", file.name, DISK)
        # A remaining thread of a client would keep the namespace alive, and with it the disk.
        stack.callback(run, "umount", "--no-mtab", "--lazy", DISK)
        yield


def return_to(mount_namespace, directory):
    """Linux refuses the change while this thread shares its working directory with others, and resets that directory."""
    os.unshare(os.CLONE_FS)
    os.setns(mount_namespace, os.CLONE_NEWNS)
    os.chdir(directory)
