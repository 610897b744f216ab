"""The upgrade of a 0.4.0 cluster with its data, by the README's steps."""

from __future__ import annotations

import json
import os
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from . import readme
from .backups import expect_events, publish_events
from .cluster import NAME, POLICY, READY, RELEASE, Cluster, LeftOut, require

# The values of 0.4.0 that move into the document. The step leaves all timings at their defaults.
MOVED = {"clients": {"policy": POLICY}, "api": {"tokenSecret": "old-tokens"},
         "cluster": {"retention": "1h"}, "settings": {"retention_min": "1h"}}


def is_serving(cluster: Cluster) -> bool:
    slices = cluster.get("endpointslices", f"-lkubernetes.io/service-name={NAME}")["items"]
    return any(each["conditions"]["ready"] for part in slices for each in part.get("endpoints") or [])


def downtime(cluster: Cluster, upgrade: Future[str]) -> float:
    """The seconds for which the clients' Service has no ready pod during the upgrade."""
    total, last = 0.0, time.monotonic()
    while not upgrade.done():
        time.sleep(0.5)
        is_down, now = not is_serving(cluster), time.monotonic()
        total, last = total + is_down * (now - last), now
    upgrade.result()
    return total


def from_released(cluster: Cluster) -> None:
    image, chart = os.environ.get("OLD_IMAGE"), os.environ.get("OLD_CHART")
    if not image or not chart:
        raise LeftOut("OLD_IMAGE and OLD_CHART name version 0.4.0")
    prepare, upgrade = readme.blocks("Upgrading from 0.4.0")
    tokens = f"ops all {cluster.token}\n"
    repository, _, tag = image.rpartition(":")
    cluster.clear()
    cluster.values.remove(f"secret={RELEASE}")
    cluster.kubectl("create", "secret", "generic", "old-tokens", f"--from-literal=tokens={tokens}")
    old = cluster.flags(f"image.repository={repository}", f"image.tag={tag}", has_document=False)
    cluster.helm("install", RELEASE, chart, "--wait", f"--timeout={READY}s", "-f", cluster.file(MOVED), *old)
    first, ids = cluster.one_cluster(3), cluster.ids()
    address = cluster.get("service", NAME)["spec"]["clusterIP"]
    publish_events(cluster)
    cluster.rejects("must stop first", f"secret={RELEASE}")
    cluster.kubectl("delete", "secret", RELEASE)
    with tempfile.TemporaryDirectory() as folder, cluster.load(), ThreadPoolExecutor() as pool:
        readme.run(cluster, folder, prepare)
        files = Path(folder, RELEASE)
        cluster.fails("cluster.retention has moved", "template", cluster.chart, f"-f{files}/values.yaml")
        # The edits of step 2. JSON is YAML.
        values = json.loads(cluster.helm("get", "values", RELEASE, "-o", "json"))
        for group, moved in MOVED.items():
            values[group] = {key: value for key, value in values[group].items() if key not in moved}
        repository, _, tag = (cluster.image or "roomcast:").rpartition(":")
        values["image"] |= {"repository": repository, "tag": tag}
        (files / "values.yaml").write_text(json.dumps(values))
        cluster.write_document('retention = "1h"')
        (files / "cluster.toml").write_text(cluster.document.read_text())
        (files / "secrets" / "api-tokens").write_text(tokens)
        seconds = downtime(cluster, pool.submit(readme.run, cluster, folder, upgrade))
        print(f"      downtime: the Service had no ready pod for {seconds:.0f} s", flush=True)
    require(cluster.one_cluster(3) == first and cluster.ids() == ids, "the pods are in a new cluster")
    require(cluster.get("service", NAME)["spec"]["clusterIP"] == address, "the Service has a new address")
    expect_events(cluster)


STEPS: dict[str, Callable[[Cluster], None]] = {
    "an upgrade from 0.4.0": from_released,
}
