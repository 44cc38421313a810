"""Files of tab-separated values with a header, in which the checks record their runs."""

import fcntl
import sys
from pathlib import Path


class Table:
    """A file whose rows are values of `row_type`, a namedtuple of texts. A line that starts with `#` is a comment."""

    def __init__(self, path, row_type):
        self.path = Path(path)
        self.row_type = row_type

    def rows(self):
        lines = self.path.read_text().splitlines() if self.path.exists() else []
        lines = [line for line in lines if line and not line.startswith("#")]
        for line in lines:
            if len(line.split("\t")) != len(self.row_type._fields):
                print(
                    f"{self.path} needs {len(self.row_type._fields)} columns with tabs between them. Correct this line: {line}",
                    file=sys.stderr,
                )
                sys.exit(2)
        return [self.row_type(*line.split("\t")) for line in lines[1:]]

    def append(self, row):
        """Several processes may append at once."""
        with self.path.open("a") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            if self.path.stat().st_size == 0:
                print(*row._fields, sep="\t", file=file)
            print(*(" ".join(str(value).split()) for value in row), sep="\t", file=file)
