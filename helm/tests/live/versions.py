"""The upgrade from the last release, whose chart comes from the Git history."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable

from .api import api_of, wait_retained
from .cluster import FOLDER, QUICK, READY, RELEASE, Cluster, require

OLD_COMMIT, OLD_VERSION, OLD_LEVEL = "6f87ef0", "0.3.0", 9
OLD_IMAGE = os.environ.get("OLD_IMAGE", "")


def install_old(cluster: Cluster) -> None:
    repository, _, tag = OLD_IMAGE.rpartition(":")
    cluster.clear()
    cluster.values += [*QUICK, f"image.repository={repository}", f"image.tag={tag}",
                       "extraArgs={--retention-by-room,/#inbox:*=7d}"]
    with tempfile.TemporaryDirectory() as folder:
        archive = f"{folder}/chart.tgz"
        cluster.run(["git", "-C", str(FOLDER.parent), "archive", "-o", archive, OLD_COMMIT, "helm"])
        cluster.helm("install", RELEASE, archive, "--wait", "--timeout", f"{READY}s", *cluster.flags())


def expect_held(cluster: Cluster, is_old: bool) -> None:
    versions = [cluster.status(ordinal)["version"] for ordinal in range(3)]
    require(all((each == OLD_VERSION) == is_old for each in versions), f"the nodes run {versions}")
    wait_retained(cluster, "inbox:a", 1)
    with api_of(cluster) as api:
        levels = api.metric("roomcast_feature_level{")
    require(levels == {OLD_LEVEL}, f"the feature levels are {levels}")


def upgraded(cluster: Cluster) -> None:
    require(cluster.image, "IMAGE must name the new image")
    install_old(cluster)
    with api_of(cluster) as api:
        api.publish("inbox:a")
    hold = [*cluster.base, f"settings.feature_level_max={OLD_LEVEL}"]
    with cluster.load():
        expect_held(cluster, is_old=True)
        notes = cluster.change(*hold, reuse="--reuse-values")
        require("level is held" in notes, f"the notes do not mention the held level: {notes}")
        expect_held(cluster, is_old=False)
        cluster.helm("rollback", RELEASE)
        cluster.wait_ready()
        expect_held(cluster, is_old=True)
        cluster.change(*hold)
        notes = cluster.shell(cluster.printed("The feature level is held")[0], ".")
        require("do not roll back" in notes, f"the notes do not warn about a rollback: {notes}")
        cluster.wait_ready()
        with api_of(cluster) as api:
            cluster.wait("the feature level to rise",
                         lambda: min(api.metric("roomcast_feature_level{"), default=0) > OLD_LEVEL, 90)
    wait_retained(cluster, "inbox:a", 1)


STEPS: dict[str, Callable[[Cluster], None]] = {
    f"fault 6: upgrade from {OLD_COMMIT}, rollback and finish": upgraded,
}
