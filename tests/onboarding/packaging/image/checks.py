"""Builds the images, and runs their checks in namespaces."""

from tests.harness.checks import check
from tests.onboarding.packaging.image import commands, compose, testcontainers, variables, volumes
from tests.onboarding.packaging.image.build import Builder
from tests.onboarding.packaging.image.engine import Project
from tests.replication.faults.network import enter_new_namespace, ip


def check_images(suite, home):
    """Afterwards, this process has no network."""
    builder, images = Builder(home), {}
    if not suite.step("the image builds", lambda: images.update(full=builder.full())):
        return
    enter_new_namespace()
    ip("address add 10.1.0.1/32 dev lo")  # With only 127.0.0.1, librdkafka resolves no IPv4 address.
    for area in (commands, variables, volumes, testcontainers, compose):
        for action in area.CHECKS + area.NIGHTLY_CHECKS:
            step = suite.step if action in area.CHECKS else suite.nightly_step
            step(f"image, {area.__name__.rpartition('.')[2]}: {action.__name__.replace('_', ' ')}", in_project, images["full"], home, action)
    suite.nightly_step("the minimal image works without a shell", lambda: in_project(builder.minimal(), home, works_without_a_shell))


def in_project(image, home, action):
    with Project(image, home) as project:
        action(project)


def works_without_a_shell(project):
    check(not any(project.image.root.rglob("*sh")), "the image has a shell or a script")
    project.start("lake", command=["lake", "--help"]).ends(0, "Iceberg")
    project.start("demo", command=["demo"]).healthy().stop()
    volumes.keeps_records(project, "kafka:/var/lib/kafka/data")
