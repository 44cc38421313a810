"""The compared calls of `dump-log`, on the files of a stopped broker."""

from tests.compatibility.commands.cases import Case

DECODERS = {
    "__cluster_metadata": ("--cluster-metadata-decoder", "--cluster-metadata-decoder --skip-record-metadata"),
    "__consumer_offsets": ("--offsets-decoder", "--print-data-log"),
    "lines": (
        "",
        "--deep-iteration",
        "--print-data-log",
        "--print-data-log --skip-record-metadata",
        "--print-data-log --max-bytes 300",
        "--value-decoder-class org.apache.kafka.tools.api.StringDecoder",
        "--key-decoder-class --deep-iteration",
        "--value-decoder-class",
    ),
    "many": ("--max-bytes 40000",),
}
INDEX = ("", "--verify-index-only", "--index-sanity-check")
OPTIONS = {".index": INDEX, ".timeindex": INDEX, ".snapshot": ("",), ".checkpoint": ("", "--cluster-metadata-decoder")}


def cases(data):
    """Cases for every file with content in the partitions, with every set of flags."""
    for file in sorted([*data.glob("*/*"), *data.glob("bootstrap.checkpoint")]):
        of = [options for begin, options in DECODERS.items() if file.parent.name.startswith(begin)]
        options = (
            of[0] if of and file.suffix == ".log" else OPTIONS.get(file.suffix, ()) if of or file.parent == data else ()
        )
        for words in options if file.stat().st_size else ():
            yield Case(
                f"dump-log: {file.parent.name}/{file.name} {words}", "dump-log", f"--files {file} {words}", exact=True
            )
    yield Case("dump-log: a file of another type", "dump-log", f"--files {data}/meta.properties", says=True)
    yield Case("dump-log: a missing file", "dump-log", f"--files {data}/nothing/00000000000000000000.log")
    metadata = sorted((data / "__cluster_metadata-0").glob("*.log"))[0]
    yield Case("dump-log: several files", "dump-log", f"--files {metadata},{data}/bootstrap.checkpoint", exact=True)
    yield Case("dump-log: no file", "dump-log", "")
