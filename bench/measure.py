"""Runs the load driver, and measures CPU time, memory, and the bytes written to the disk."""

import json
import os
import resource
import subprocess
import time
from pathlib import Path
from typing import Any

from bench import disk

# A heap of 1 GB, and G1 with the settings from Kafka's production guide. The log level is WARN.
JVM = ["-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
TICKS = os.sysconf("SC_CLK_TCK")
DRIVER = os.environ.get("BENCH_DRIVER", "bench-driver")


def process_cpu_seconds(pid: int) -> float:
    """Returns the user and system time of all threads of a process, including ended ones."""
    # This is the clock of clock_getcpuclockid(3), which counts nanoseconds. /proc has only steps of 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


def broker_cpu_seconds(broker):
    """Returns the CPU time of a broker, or of all nodes of a cluster."""
    return sum(process_cpu_seconds(node.pid()) for node in getattr(broker, "nodes", [broker]))


def machine_cpu_seconds():
    """Returns the CPU time of the whole machine, without idle time and waiting for disks."""
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:8])
    return (user + nice + system + irq + softirq) / TICKS


def other_cpu_seconds():
    """Returns the CPU time of the machine without this process and its children that have ended."""
    uses = [resource.getrusage(which) for which in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return machine_cpu_seconds() - sum(use.ru_utime + use.ru_stime for use in uses)


def resident_bytes(pid):
    """Returns the resident memory of a process, including mapped files."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Rss:"):
            return int(line.split()[1]) * 1024
    raise ValueError("no Rss")


def peak_resident_bytes(pid):
    """Returns the highest resident memory since the start of a process."""
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024


def allocated_bytes(pid):
    """Returns the resident memory of a process without mapped files."""
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024


def disk_read_bytes(pid):
    """Returns the bytes that a process has read from disks, including the kernel's read-ahead for it."""
    return int(Path(f"/proc/{pid}/io").read_text().split("read_bytes:")[1].split()[0])


def seconds_of(action, *arguments):
    """Returns the duration of a call."""
    started = time.monotonic()
    action(*arguments)
    return time.monotonic() - started


def settled_resident_bytes(pid, seconds):
    """Returns the minimum resident memory within this time. After a start or a load, a process releases some memory."""
    deadline = time.monotonic() + seconds
    least = resident_bytes(pid)
    while time.monotonic() < deadline:
        time.sleep(0.25)
        least = min(least, resident_bytes(pid))
    return least


def arguments(command, bootstrap, options):
    """Returns the command line of the driver."""
    words = [DRIVER, command, "--bootstrap", bootstrap]
    for name, value in options.items():
        words += [f"--{name}", str(value)]
    return words


def drive(command: str, bootstrap: str, **options: object) -> dict[str, Any]:
    """Runs the driver and returns its result, with its CPU time as `driver_cpu_seconds`."""
    process = subprocess.Popen(
        arguments(command, bootstrap, options), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
    )
    said = process.stdout.read()
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        raise RuntimeError(f"bench-driver {command} failed with exit code {process.returncode}")
    return {**json.loads(said.splitlines()[-1]), "driver_cpu_seconds": usage.ru_utime + usage.ru_stime}


def begin(command, bootstrap, **options):
    """Starts a driver command that prints a line when it is ready. Returns after that line."""
    process = subprocess.Popen(
        arguments(command, bootstrap, options), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    if not process.stdout.readline():
        raise RuntimeError(f"bench-driver {command} failed with exit code {process.wait()}")
    return process


def finish(process):
    """Waits for the process from begin(), and returns its remaining output. Raises an error if it failed."""
    output, _ = process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"bench-driver failed with exit code {process.returncode}")
    return output


def driven_with_use(broker, command, **options):
    """Runs the driver, and measures what the load used."""
    return with_use(broker, lambda: drive(command, broker.bootstrap, **options))


def with_use(broker, load):
    """Runs a load, which returns its result with `driver_cpu_seconds`. Adds the CPU time of the broker. Then waits until all data is
    written back, and adds the time of that, the bytes written to the disk, and the CPU time of the machine without the driver."""
    device = disk.disk_of(broker.home)
    os.sync()
    machine, process, written = machine_cpu_seconds(), broker_cpu_seconds(broker), device.written_bytes()
    result = load()
    result["broker_cpu_seconds"] = broker_cpu_seconds(broker) - process
    begin = time.monotonic()
    os.sync()
    result["sync_seconds"] = time.monotonic() - begin
    result["disk_bytes"] = device.written_bytes() - written
    result["machine_cpu_seconds"] = machine_cpu_seconds() - machine - result["driver_cpu_seconds"]
    return result
