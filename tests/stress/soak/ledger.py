"""Records every acknowledged and every handled offset in 8 bytes each, so that a run of many hours fits into memory."""

from array import array

from tests.harness.checks import Failure

NUMBER_BITS = 40
NOTHING = -1


class Ledger:
    """The record at each offset of each partition. One number encodes the writer and the record's number."""

    def __init__(self):
        self.writers = {}
        self.acknowledged, self.handled = {}, {}
        self.records = self.repeated = 0

    def code(self, writer, number):
        return self.writers.setdefault(writer, len(self.writers)) << NUMBER_BITS | number

    def name(self, code):
        """Describes a record for error messages."""
        writer = list(self.writers)[code >> NUMBER_BITS]
        return f"record {code & ((1 << NUMBER_BITS) - 1)} of {writer}"

    def acknowledge(self, writer, topic, partition, offset, number):
        """Adds an acknowledged record, from a line of a writer."""
        if not self.note(self.acknowledged, (topic, int(partition)), int(offset), self.code(writer, int(number))):
            raise Failure(f"{topic}-{partition}: two acknowledgements for offset {offset}")
        self.records += 1

    def handle(self, topic, partition, offset, writer, number):
        """Adds a handled record, from a line of a consumer. Consumers can handle a record again after a failure."""
        if not self.note(self.handled, (topic, int(partition)), int(offset), self.code(writer, int(number))):
            self.repeated += 1

    def note(self, places, place, offset, code):
        """Adds a record. Returns False if it was there already, and fails if the offset has another record."""
        codes = places.setdefault(place, array("q"))
        if offset >= len(codes):
            codes.extend([NOTHING] * (offset + 1 - len(codes)))
        before = codes[offset]
        if before not in (NOTHING, code):
            raise Failure(f"{place} at offset {offset}: {self.name(before)} became {self.name(code)}")
        codes[offset] = code
        return before == NOTHING

    def missing(self):
        """Returns [(place, offset, code)] of records that were acknowledged but not handled. Fails if a consumer found another record
        there."""
        found = []
        for place, codes in self.acknowledged.items():
            handled = self.handled.get(place, array("q"))
            for offset, code in enumerate(codes):
                there = handled[offset] if offset < len(handled) else NOTHING
                if code == NOTHING or code == there:
                    continue
                assert there == NOTHING, (
                    f"{place} at offset {offset}: {self.name(code)} was acknowledged, found {self.name(there)}"
                )
                found.append((place, offset, code))
        return found

    def check_order(self):
        """Checks that every partition contains the records of each writer once and in order."""
        for place, codes in self.handled.items():
            last = {}
            for offset, code in enumerate(codes):
                if code == NOTHING:
                    continue
                writer = code >> NUMBER_BITS
                assert last.get(writer, NOTHING) < code, (
                    f"{place} at offset {offset}: {self.name(code)} is repeated or out of order"
                )
                last[writer] = code

    def check_log(self, place, start, rows):
        """Checks a partition's log from its start: without gaps, and with the records that were acknowledged or handled."""
        acknowledged = self.acknowledged.get(place, array("q"))
        expected = start
        for offset, writer, number in rows:
            assert offset == expected, f"{place}: found offset {offset}, expected {expected}"
            self.note(self.handled, place, offset, self.code(writer, number))
            expected += 1
        assert expected >= len(acknowledged), (
            f"{place} ends at {expected}, but offset {len(acknowledged) - 1} was acknowledged"
        )
