"""Builds the images, and runs their checks with Docker."""

import os
from pathlib import Path

from tests.harness.checks import check
from tests.harness.suite import NIGHTLY
from tests.onboarding.packaging.image import commands, compose, libraries, pages, sources, variables, volumes
from tests.onboarding.packaging.image.build import build_full, build_minimal, debian, run
from tests.onboarding.packaging.image.containers import Project
from tests.onboarding.packaging.image.daemon import DISK, docker_daemon, require_privileges
from tests.onboarding.packaging.release import builds_in_clone, load_image

AREAS = {
    "pages": pages,
    "commands": commands,
    "variables": variables,
    "volumes": volumes,
    "testcontainers": libraries,
    "compose": compose,
}


def check_images(suite, areas):
    """With the area `sources`, Docker compiles the programs. With `clone`, packaging/release does so in the folder $CLONE.

    Afterwards, this process has no network. Raises `NoDocker`.
    """
    require_privileges()
    download(suite, areas)
    if "clone" in areas and not suite.step(
        "packaging/release in a new clone", builds_in_clone, Path(os.environ["CLONE"])
    ):
        return
    with docker_daemon():
        if not provide_image(suite, areas):
            return
        for name in areas:
            if name in AREAS:
                check_area(suite, name, AREAS[name])
        if "minimal" in areas:
            suite.nightly_step("the minimal image works without a shell", in_project, works_without_a_shell)


def provide_image(suite, areas):
    if "clone" in areas:
        return suite.step("docker load", load_image, Path(os.environ["CLONE"]))
    return suite.step("docker build", sources.build_from_sources if "sources" in areas else build_full, DISK / "full")


def download(suite, areas):
    if NIGHTLY:
        suite.step("install Debian for the base image", debian)
    if NIGHTLY and "testcontainers" in areas:
        suite.step("install the libraries of Testcontainers", libraries.download)
    if "sources" in areas:
        suite.step("download the compilers, crates and wheels for the base images", sources.download)


def check_area(suite, name, area):
    for action in area.CHECKS + area.NIGHTLY_CHECKS:
        step = suite.step if action in area.CHECKS else suite.nightly_step
        step(f"image, {name}: {action.__name__.replace('_', ' ')}", in_project, action)


def in_project(action):
    with Project() as project:
        return action(project)


def works_without_a_shell(project):
    build_minimal(DISK / "minimal")
    image = "yeoul:minimal"
    project.start("lake", image, command=["lake", "--help"]).ends(0, "Iceberg")
    files = run("sh", "-c", "docker export lake | tar -t").split()
    check(files and not any(file.endswith("sh") for file in files), f"the image has a shell or a script: {files}")
    project.start("demo", image, command=["demo"]).healthy().stop()
    volumes.keeps_records(project, "kafka:/var/lib/kafka/data", image=image)
