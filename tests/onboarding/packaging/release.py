"""Runs packaging/release, with substitutes for the base images, and the steps of its workflow that need no GitHub."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.checks import check
from tests.onboarding.packaging.image.build import CACHE, DEBIAN, DISTROLESS, copy_duckdb, debian, run

RELEASE = REPOSITORY / "packaging" / "release"
WORKFLOW = REPOSITORY / ".github" / "workflows" / "release.yml"
PACKAGE = "target/package"
IMAGE = "registry.example.com/team/yeoul"


def check_release(suite, home):
    suite.step("a release refuses the tag of another version", refuses_another_tag)
    suite.step("a release needs no micromamba, which its job in the workflow lacks", installs_without_micromamba)
    if suite.nightly_step("one command builds the archive, the wheel, the images and the chart", builds_all, home):
        suite.step("the workflow pushes both images with their health checks", pushes_images, home)


def refuses_another_tag():
    done = subprocess.run([RELEASE], env={**os.environ, "TAG": "v0.0.0"}, capture_output=True, text=True, timeout=60)
    check(
        done.returncode == 1 and "the tag is v0.0.0" in done.stderr, f"it exited with {done.returncode}: {done.stderr}"
    )


def installs_without_micromamba():
    (line,) = [line for line in RELEASE.read_text().splitlines() if "tests/run alone install" in line]
    path = ":".join(folder for folder in os.get_exec_path() if not folder.startswith(str(CACHE)))
    with tempfile.TemporaryDirectory(prefix="yeoul-cache-") as cache:
        for installed in [CACHE / "venv", CACHE / "helm", *CACHE.glob("apache-kafka-*")]:
            Path(cache, installed.name).symlink_to(installed)
        Path(cache, "micromamba").symlink_to("/bin/false")
        run(
            "sh",
            "-c",
            line,
            cwd=REPOSITORY,
            env={**os.environ, "YEOUL_CACHE": cache, "PATH": f"{cache}:{path}", "NIGHTLY": "0"},
        )


def environment(home, **more):
    """Makes buildah keep its images in `home`."""
    settings = home / "storage.conf"
    settings.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{home}/images"\nrunroot = "{home}/run"\n')
    return {**os.environ, "CONTAINERS_STORAGE_CONF": str(settings), "BUILDAH_ISOLATION": "chroot", **more}


def base_image(home):
    """Turns Debian into an image, and returns its name for a build context."""

    def buildah(*words):
        return run("buildah", *words, env=environment(home)).strip()

    container = buildah("from", "scratch")
    run("cp", "-a", f"{debian()}/.", buildah("mount", container))
    buildah("commit", "--rm", container, "base")
    return "container-image://localhost/base"


def with_substitutes(home, **more):
    """Returns an environment in which packaging/release needs no registry."""
    copy_duckdb(home / "duckdb")
    contexts = dict.fromkeys([DEBIAN, DISTROLESS], base_image(home)) | {"duckdb": home / "duckdb"}
    flags = " ".join(f"--build-context={name}={source}" for name, source in contexts.items())
    return environment(home, BUILD_FLAGS=flags, **more)


def builds_all(home):
    home.mkdir()
    folder = home / "files"
    check_files(folder, run(RELEASE, yeoul_binary(), folder, env=with_substitutes(home, IMAGE=IMAGE)))
    (image,) = json.loads(run("tar", "-xOf", *folder.glob("*-image.tar.gz"), "manifest.json"))
    wanted = images_of_chart(folder)
    check(wanted == set(image["RepoTags"]), f"the chart needs {wanted}, but the image is {image['RepoTags']}")


def builds_in_clone(clone):
    """Compiles the programs too. tests/nightly limits the time."""
    with tempfile.TemporaryDirectory(prefix="yeoul-release-") as home:
        command = ["bash", "-o", "pipefail", "-c", 'packaging/release 2>&1 | tee "$PWD.log"']
        check_files(clone / PACKAGE, run(*command, cwd=clone, env=with_substitutes(Path(home)), timeout=None))


def load_image(clone):
    """Gives the image of the clone's release the name that the pages use."""
    (file,) = (clone / PACKAGE).glob("*-image.tar.gz")
    run("docker", "load", "--input", file)
    (name,) = images_of_chart(clone / PACKAGE)
    run("docker", "tag", name, "yeoul")
    return name


def check_files(folder, printed):
    for package in ("archive", "wheel"):
        section = printed.partition(f"program of the {package}\n")[2].partition("\n===")[0]
        check("ok    README.md:" in section, f"the {package} did not run the commands of the README")
    files = sorted(file.name for file in folder.iterdir() if file.suffix != ".sha256")
    check(len(files) == 5 and sorted(re.findall(r"(\S+): OK", printed)) == files, f"the release has {files}")


def images_of_chart(folder):
    return set(re.findall(r'image: "?([^"\s]+)', run("helm", "template", *folder.glob("*.tgz"))))


def pushes_images(home):
    loop = re.search(r"^( *)for suffix .*?^\1done$", WORKFLOW.read_text(), re.MULTILINE | re.DOTALL)[0]
    run(
        "bash",
        "-e",
        "-c",
        re.sub(r'docker://[^"]*', f"dir:{home}/pushed$suffix", loop),
        cwd=home / "files",
        env=environment(home, RUNNER_TEMP=str(home)),
    )
    for name in ("pushed", "pushed-minimal"):
        run("grep", "-rqF", '"Healthcheck":{"Test"', home / name)
