"""Finds the programs, or installs them into the cache folder. It needs no root, and changes nothing outside the caches."""

import contextlib
import fcntl
import functools
import os
import re
import shutil
import site
import sys
from pathlib import Path

from runner.processes import Failure, say

EXAMPLE = Path(__file__).resolve().parent.parent
PACKAGES = EXAMPLE / "runner" / "packages"
CACHES = Path(
    os.environ.get("YEOUL_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "yeoul")
)
CACHE = CACHES.absolute() / "inventory"
JAVA_SOURCES = {"streams": ["kappa", "reservations"], "flink": ["lambda"]}
JAVA_RELEASE = 25
DEBIAN_PACKAGES = {"jdk": f"openjdk-{JAVA_RELEASE}-jdk-headless", "maven": "maven", "postgres": "postgresql"}
CHEAP_JVM = ["-XX:+NeverActAsServerClassMachine", "-XX:-UsePerfData", "-XX:TieredStopAtLevel=1"]


def find_yeoul(with_lake):
    """`yeoul lake` starts `yeoul-lake` from its own folder."""
    root = EXAMPLE.parent.parent
    target = Path(os.environ.get("CARGO_TARGET_DIR") or root / "target")
    chosen = os.environ.get("YEOUL")
    names = [chosen] if chosen else ["yeoul", str(target / "release/yeoul"), str(target / "debug/yeoul")]
    found = [Path(path).resolve() for path in map(shutil.which, names) if path]
    for program in found:
        if not with_lake or program.with_name("yeoul-lake").exists():
            return program
    problem = f"there is no yeoul-lake beside {found[0]}" if found else f"found no program {', '.join(names)}"
    raise Failure(
        f"{problem}.\nBuild it in {root}: cargo build --release\nAlternatively, set YEOUL to the path of the program."
    )


@contextlib.contextmanager
def locked_cache():
    """Two runs that start together install nothing twice."""
    try:
        CACHE.mkdir(parents=True, exist_ok=True)
        lock = open(CACHE / "lock", "w")
    except OSError as error:
        raise Failure(f"cannot write to {CACHE}: {error.strerror}. Set YEOUL_CACHE to another folder.") from None
    with lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def once(receipt, content, install):
    """Installs unless the receipt has this content. An interrupted installation leaves no receipt, and is repeated."""
    if not receipt.exists() or receipt.read_text() != content:
        receipt.unlink(missing_ok=True)
        install()
        receipt.write_text(content)


class Tools:
    def __init__(self, supervisor):
        self.supervisor, self.run = supervisor, supervisor.run
        self.venv = CACHE / f"python-{sys.version_info.major}.{sys.version_info.minor}"
        self.python = self.venv / "bin" / "python"

    def install(self, architectures, with_service):
        if with_service:
            self.build("streams")
        if "kappa" in architectures:
            self.jars("jdbc")
        if "lake" in architectures:
            self.python_packages("duckdb")
        if "views" in architectures:
            self.python_packages("duckdb-cli")
            self.duckdb = next(self.venv.glob("lib/*/site-packages/duckdb_cli/duckdb"))
        if "lambda" in architectures:
            self.python_packages("spark")
            self.jars("spark")
            self.build("flink")
        if {"kappa", "lambda"} & set(architectures):
            self.python_packages("postgres")
            site.addsitedir(str(self.venv / "lib" / self.venv.name.replace("-", "") / "site-packages"))
            self.postgres = self.find_postgres()

    def python_packages(self, name):
        def install():
            say(f"installing the Python packages of {name}.txt into {self.venv}")
            self.run("pip", [self.python, "-m", "pip", "install", "--disable-pip-version-check", "-r", wanted])

        wanted = PACKAGES / f"{name}.txt"
        once(self.venv / "python.txt", os.path.realpath(sys.executable), self.create_venv)
        once(self.venv / wanted.name, wanted.read_text(), install)

    def create_venv(self):
        try:
            self.run("venv", [sys.executable, "-m", "venv", "--clear", self.venv])
        except Failure as failure:
            raise Failure(
                f"Python cannot create an environment. On Debian and Ubuntu, install python3-venv.\n{failure}"
            ) from None

    def jars(self, name):
        def install():
            maven = self.maven
            say(f"downloading the jars of {name}.xml into {folder}")
            shutil.rmtree(folder, ignore_errors=True)
            options = " ".join(
                [*CHEAP_JVM, f"-Djava.io.tmpdir={self.supervisor.folder}", os.environ.get("MAVEN_OPTS", "")]
            )
            self.run(
                "Maven",
                [
                    maven,
                    "-q",
                    "-B",
                    "-f",
                    wanted,
                    "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
                    f"-DoutputDirectory={folder}",
                ],
                environment={"JAVA_HOME": str(self.java_home), "MAVEN_OPTS": options},
            )

        wanted, folder = PACKAGES / f"{name}.xml", CACHE / "jars" / name
        once(folder / wanted.name, wanted.read_text(), install)
        return folder

    def build(self, name):
        """Compiles for each run, so that a changed source applies at once."""
        sources = [source for folder in JAVA_SOURCES[name] for source in (EXAMPLE / folder).glob("*.java")]
        self.run(
            "javac",
            [
                self.java_home / "bin/javac",
                *(f"-J{option}" for option in CHEAP_JVM),
                "-proc:none",
                "-nowarn",
                "-cp",
                f"{self.jars(name)}/*",
                "-d",
                self.supervisor.folder / f"{name}-classes",
                *sources,
            ],
        )

    def classpath(self, name):
        return f"{self.supervisor.folder}/{name}-classes:{CACHE}/jars/{name}/*:{CACHE}/jars/jdbc/*"

    @functools.cached_property
    def java_home(self):
        on_path = Path(shutil.which("javac") or "/none/none").resolve().parent.parent
        for home in [Path(os.environ.get("JAVA_HOME") or on_path), on_path, *Path("/usr/lib/jvm").glob("*")]:
            if is_supported_jdk(home):
                return home
        root = self.unpack(
            "jdk",
            [f"openjdk-{JAVA_RELEASE}-{part}-headless" for part in ("jdk", "jre")],
            self.trust_system_certificates,
        )
        return next(filter(is_supported_jdk, root.glob("usr/lib/jvm/*")))

    def trust_system_certificates(self, root):
        """Debian creates the trust store only when it installs the package."""
        home = next(filter(is_supported_jdk, root.glob("usr/lib/jvm/*")))
        store = home / "lib/security/cacerts"
        store.unlink(missing_ok=True)
        self.run(
            "java",
            [home / "bin/java", *CHEAP_JVM, PACKAGES / "TrustStore.java", "/etc/ssl/certs/ca-certificates.crt", store],
        )

    @functools.cached_property
    def maven(self):
        return shutil.which("mvn") or self.unpack("maven", ["maven"], without="jre|jdk") / "usr/share/maven/bin/mvn"

    def find_postgres(self):
        """The folder with `initdb` and `postgres`."""
        on_path = Path(shutil.which("initdb") or "/none").resolve().parent
        for folder in [*sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True), on_path]:
            if (folder / "initdb").exists() and (folder / "postgres").exists():
                return folder
        # Only the compiler of queries needs LLVM, and the run turns it off.
        return next(
            self.unpack("postgres", ["postgresql-[0-9]+"], without="llvm|z3|perl|locales").glob(
                "usr/lib/postgresql/*/bin"
            )
        )

    def unpack(self, name, patterns, configure=lambda root: None, without="^$"):
        """Unpacks the newest Debian package for each pattern, with the dependencies that this machine lacks."""

        def install():
            say(f"this machine has no {name}: unpacking the system's package into {root}")
            shutil.rmtree(root, ignore_errors=True)
            root.mkdir(parents=True)
            for archive in self.download(patterns, without):
                self.run("dpkg", ["dpkg", "-x", archive, root])
            keep_links_inside(root)
            configure(root)

        root = CACHE / "system" / name
        try:
            once(root / "complete", "", install)
        except (Failure, FileNotFoundError) as failure:
            raise Failure(
                f"{failure}\nThis machine has no {name}, and the run could not unpack it. Install it yourself.\n"
                f"On Debian 13 and Ubuntu: apt-get install {DEBIAN_PACKAGES[name]}"
            ) from None
        return root

    def download(self, patterns, without):
        """Uses private package lists, because only root can update those of the system."""
        state = self.supervisor.folder / "apt"
        options = [
            f"-oDir::State::Lists={state}/lists",
            f"-oDir::Cache={state}",
            "-oDebug::NoLocking=1",
            "-oAPT::Sandbox::User=root",
        ]
        if not state.exists():
            (state / "lists" / "partial").mkdir(parents=True)
            self.run("apt-get", ["apt-get", *options, "-qq", "update"])
        known = self.run("apt-cache", ["apt-cache", *options, "pkgnames"]).split()
        packages = []
        for pattern in patterns:
            matching = [name for name in known if re.fullmatch(pattern, name)]
            packages.append(max(matching, default=pattern))
        plan = self.run(
            "apt-get",
            ["apt-get", *options, "--simulate", "--no-install-recommends", "--reinstall", "install", *packages],
        )
        missing = [name for name in re.findall(r"^Inst (\S+)", plan, re.MULTILINE) if not re.search(without, name)]
        folder = state / packages[0]
        folder.mkdir()
        self.run("apt-get", ["apt-get", *options, "-qq", "download", *missing], cwd=folder)
        return folder.glob("*.deb")


def is_supported_jdk(home):
    with contextlib.suppress(OSError):
        return (home / "bin/javac").exists() and f'JAVA_VERSION="{JAVA_RELEASE}' in (home / "release").read_text()


def keep_links_inside(root):
    """Each link points to the unpacked file if there is one, and otherwise to the file of the system."""
    for link in [path for path in root.rglob("*") if path.is_symlink()]:
        target = Path(os.path.normpath(Path("/", link.parent.relative_to(root), link.readlink())))
        inside = root / target.relative_to("/")
        link.unlink()
        link.symlink_to(os.path.relpath(inside, link.parent) if os.path.lexists(inside) else target)
