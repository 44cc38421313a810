"""Builds the Dockerfiles with the tested programs, and without a container registry. So each base image has a substitute.

For the nightly tests, that is a real Debian, in which the Dockerfile installs its packages. Otherwise it has some programs of this machine.
"""

import fcntl
import os
import re
import shutil
import subprocess
import sysconfig
import zlib
from pathlib import Path

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.runner.build_folder import CACHE

DOCKERFILE = (REPOSITORY / "Dockerfile").read_text()
DUCKDB = re.search(r"duckdb-cli==\S+", DOCKERFILE)[0]
DEBIAN = "debian:bookworm-slim"
DISTROLESS = "gcr.io/distroless/cc-debian12"
SHELL_PROGRAMS = ["bash", "chmod", "cut", "grep", "hostname", "install", "ln", "sed", "sh", "sleep", "tee", "timeout"]


def run(*command, timeout=900, **how):
    """Runs a command, which must succeed, and returns its output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=timeout, **how)
    assert done.returncode == 0, (
        f"{' '.join(words)} exited with {done.returncode}: {done.stdout[-1000:]}{done.stderr[-2000:]}"
    )
    return done.stdout


def build_full(home, with_debian):
    """Builds `yeoul`."""
    programs = copy_programs(home / "programs")
    duckdb = copy_duckdb(home / "duckdb")
    stages = ["programs", "duckdb"]
    if with_debian:
        import_image(DEBIAN, debian())
    else:
        excerpt(home / "system", SHELL_PROGRAMS, duckdb, *programs)
        stages.append("system")
    build(home, "Dockerfile", "yeoul", stages)


def build_minimal(home):
    """Builds `yeoul:minimal`. Needs the Debian of `build_full`."""
    import_image(DISTROLESS, excerpt(home / "libraries", [], *copy_programs(home / "programs")))
    build(home, "Dockerfile.minimal", "yeoul:minimal", ["programs"])


def build(home, file, tag, stages):
    """Replaces each stage with the folder of that name. Docker 20.10 lacks `--build-context`."""
    text = (REPOSITORY / file).read_text()
    for stage in stages:
        text = re.sub(rf"FROM \S+ AS {stage}\n(.+\n)*", f"FROM scratch AS {stage}\nCOPY {stage} /\n", text)
    (home / "Dockerfile").write_text(text)
    shutil.copytree(REPOSITORY / "packaging" / "image", home / "packaging" / "image")
    run("docker", "build", "--tag", tag, home)


def import_image(name, root):
    run("bash", "-o", "pipefail", "-c", 'tar -cC "$0" . | docker import - "$1"', root, name)


def copy_programs(folder):
    run("install", "-D", "--strip", "-t", folder, yeoul_binary(), Path(yeoul_binary()).with_name("yeoul-lake"))
    return list(folder.iterdir())


def copy_duckdb(stage):
    """Fills the stage `duckdb`, and returns the program."""
    assert DUCKDB in (REPOSITORY / "tests" / "requirements.txt").read_text().split(), "the image has an untested DuckDB"
    return (
        shutil.copytree(Path(sysconfig.get_path("platlib")) / "duckdb_cli", stage / "packages" / "duckdb_cli")
        / "duckdb"
    )


def excerpt(root, names, *others):
    """Fills a root directory with the named programs of this machine, and the libraries for them and for `others`."""
    programs = [shutil.which(program, path=os.defpath) for program in names]
    for folder in ("usr/bin", "usr/lib", "usr/sbin", "etc", "tmp"):
        (root / folder).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    (root / "bin").symlink_to("usr/bin")

    linked = run("ldd", *programs, *others)
    loaders = re.findall(r"^\t(/\S+) \(0x", linked, re.MULTILINE)
    for file in {*programs, *loaders}:
        (root / file[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, root / file[1:])

    # The image has no ld.so.cache, so its loader finds only the libraries in a standard folder.
    for library in set(re.findall(r"=> (/\S+) \(0x", linked)):
        shutil.copy(library, root / "usr/lib")
    return root


def debian():
    """Returns the root directory of a small Debian. Its apt finds the packages of the Dockerfile in a folder."""
    install = re.search(r"apt-get install [^&]*", DOCKERFILE)[0]
    hooks = [
        'mkdir -p "$1/debs/partial"',
        f'APT_CONFIG=$MMDEBSTRAP_APT_CONFIG {install} --download-only -o Dir::Cache::archives="$1/debs"',
        'cd "$1/debs" && dpkg-scanpackages . >Packages',
        'echo "deb [trusted=yes] copy:/debs ./" >"$1/etc/apt/sources.list"',
    ]
    return bootstrap(*(f"--customize-hook={hook}" for hook in hooks))


def bootstrap(*flags):
    """Returns the root directory of a Debian 12 with these flags of mmdebstrap. Only the first call needs the network."""
    root = CACHE / f"debian-bookworm-{zlib.crc32(repr(flags).encode()):x}"
    # Several tests can begin together.
    with open(root.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            unfinished = root.with_suffix(f".{os.getpid()}")
            run(
                "unshare",
                "--mount",
                "mmdebstrap",
                "--variant=apt",
                "--dpkgopt=path-exclude=/usr/share/doc/*",
                *flags,
                "bookworm",
                unfinished,
            )
            unfinished.rename(root)
    return root


def buildah_environment(home, **more):
    """Makes buildah keep its images in `home`."""
    settings = home / "storage.conf"
    settings.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{home}/images"\nrunroot = "{home}/run"\n')
    return {**os.environ, "CONTAINERS_STORAGE_CONF": str(settings), "BUILDAH_ISOLATION": "chroot", **more}


def base_image(home):
    """Turns Debian into an image, and returns its name for a build context."""

    def buildah(*words):
        return run("buildah", *words, env=buildah_environment(home)).strip()

    container = buildah("from", "scratch")
    run("cp", "-a", f"{debian()}/.", buildah("mount", container))
    buildah("config", "--env", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", container)
    buildah("commit", "--rm", container, "base")
    return "container-image://localhost/base"
