"""The tests share three nodes. Each test has its own namespace."""

import asyncio
import os
import uuid
from collections.abc import AsyncIterator, Iterator

import pytest

os.environ["no_proxy"] = "127.0.0.1"
pytest.register_assert_rewrite("listener")

from cluster import Cluster, running  # noqa: E402
from manager_world import Options, World  # noqa: E402
from proxy import Proxy  # noqa: E402
from roomcast import AsyncPublisher  # noqa: E402


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 3) as nodes:
        asyncio.run(nodes.ready())
        yield nodes


@pytest.fixture(scope="session")
def forgetful(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node that retains five events per namespace."""
    with running(tmp_path_factory.mktemp("forgetful"), 1, retention_count=5) as node:
        asyncio.run(node.ready())
        yield node


@pytest.fixture
def namespace() -> str:
    return f"/test-{uuid.uuid4().hex[:8]}"


@pytest.fixture
async def publisher(cluster: Cluster, namespace: str) -> AsyncIterator[AsyncPublisher]:
    async with cluster.publisher(namespace) as opened:
        yield opened


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with World() as opened:
        yield opened


@pytest.fixture
def options(cluster: Cluster, namespace: str) -> Options:
    """The options of a manager."""
    return {"nodes": cluster.apis, "channel": namespace, "token": cluster.api_token}


@pytest.fixture
async def proxy(cluster: Cluster) -> AsyncIterator[Proxy]:
    async with Proxy(cluster.ports) as opened:
        yield opened
