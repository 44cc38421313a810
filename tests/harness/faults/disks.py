"""An ext4 file system for the log directory of a node. It can become full, and lose the data that the node did not flush."""

import subprocess

from tests.harness.checks import check
from tests.harness.clusters import Node
from tests.harness.mounts import Mounted, copy_of_failed, make_ext4

# The exit code of e2fsck.
ERRORS_CORRECTED = 1


class Disk(Mounted):
    """Mounts the file system for the duration of the block."""

    def __init__(self, node: Node, megabytes: int) -> None:
        self.image = node.home / "image"
        super().__init__(node.data, "-o", "loop", str(self.image))
        make_ext4(self.image, megabytes)

    def remount(self) -> None:
        """Recovers the file system after `fail`, as a boot does. A failure during an unlink can leave an entry without an inode."""
        self.__exit__()
        copy_of_failed(self.image).replace(self.image)
        checked = subprocess.run(["e2fsck", "-f", "-y", self.image], capture_output=True, text=True)
        check(checked.returncode <= ERRORS_CORRECTED, f"e2fsck failed: {checked.stdout} {checked.stderr}")
        self.__enter__()

    def free(self) -> None:
        """Undoes `fill`."""
        (self.path / "filler").unlink()
