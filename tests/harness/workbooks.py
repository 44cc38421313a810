"""Reads the workbooks that `yeoul sql` and the console write."""

import io
import zipfile
from xml.etree import ElementTree


def cells(workbook: bytes) -> dict[str, str | float]:
    """Returns the texts and the numbers of the first sheet, by places such as `A1`. Fails at a formula."""
    with zipfile.ZipFile(io.BytesIO(workbook)) as archive:
        sheet = ElementTree.fromstring(archive.read("xl/worksheets/sheet1.xml"))
    assert sheet.find(".//{*}f") is None, "a cell has a formula"

    found = {}
    for cell in sheet.iterfind(".//{*}c"):
        text = "".join(cell.itertext())
        found[cell.get("r")] = text if cell.get("t") == "inlineStr" else float(text)
    return found
