"""A proxy between the clients and the broker. It records which APIs each client uses, and can drop a response."""

import asyncio
import struct
import threading
import weakref
from collections import defaultdict
from typing import Self

PRODUCE = 0


class Proxy:
    """Listens on a loopback port that the broker advertises as its own."""

    def __init__(self, losing_api: int = PRODUCE) -> None:
        self.losing_api = losing_api
        self.broker_port = None
        # {client id: {API key: newest version}}
        self.used = defaultdict(dict)
        # The client whose next request of `losing_api` is forwarded, but gets no response.
        self.losing = set()
        self.lost = set()
        # The time for which each response is held back.
        self.delay_seconds = 0
        # Receives the frame of each request.
        self.on_request = lambda frame: None
        self.writers = weakref.WeakSet()
        self.loop = asyncio.new_event_loop()
        self.server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.port = self.server.sockets[0].getsockname()[1]
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self.disconnect(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    async def disconnect(self) -> None:
        """Stops listening, and ends all connections."""
        self.server.close()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            for writer in list(self.writers):
                if not writer.is_closing():
                    writer.transport.abort()
            await asyncio.wait(tasks, timeout=0.1)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handles one connection. When one side closes it, the other side is closed too."""
        try:
            broker_reader, broker_writer = await asyncio.open_connection("127.0.0.1", self.broker_port)
        except OSError:
            writer.close()
            return
        self.writers |= {writer, broker_writer}
        doomed = set()
        ways = [
            asyncio.ensure_future(self.carry_requests(reader, broker_writer, doomed)),
            asyncio.ensure_future(self.carry_answers(broker_reader, writer, doomed)),
        ]
        await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        for way in ways:
            way.cancel()
        broker_writer.close()
        writer.close()

    async def carry_requests(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, doomed: set[int]
    ) -> None:
        """Forwards requests to the broker, and remembers those whose response will be dropped."""
        while frame := await whole_frame(reader):
            key, version, correlation_id, client_id = header(frame)
            self.used[client_id][key] = max(version, self.used[client_id].get(key, 0))
            self.on_request(frame)
            if key == self.losing_api and client_id in self.losing:
                self.losing.discard(client_id)
                doomed.add(correlation_id)
                self.lost.add(client_id)
            await forward(writer, frame)

    async def carry_answers(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, doomed: set[int]) -> None:
        """Forwards responses to the client, until one is dropped."""
        while frame := await whole_frame(reader):
            if struct.unpack_from(">i", frame)[0] in doomed:
                return
            await asyncio.sleep(self.delay_seconds)
            await forward(writer, frame)


async def whole_frame(reader: asyncio.StreamReader) -> bytes | None:
    """Reads a frame without its size, or returns nothing at the end of the connection."""
    try:
        (size,) = struct.unpack(">i", await reader.readexactly(4))
        return await reader.readexactly(size)
    except asyncio.IncompleteReadError, OSError:
        return None


async def forward(writer: asyncio.StreamWriter, frame: bytes) -> None:
    """Encodes a frame with its size."""
    writer.write(struct.pack(">i", len(frame)) + frame)
    await writer.drain()


def header(frame: bytes) -> tuple[int, int, int, str]:
    """Reads the API key, version, correlation id and client id of a request."""
    key, version, correlation_id, length = struct.unpack_from(">hhih", frame)
    return key, version, correlation_id, frame[10 : 10 + max(length, 0)].decode(errors="replace")
