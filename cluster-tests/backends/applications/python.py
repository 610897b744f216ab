"""The contract's application with the Python package."""

import asyncio
import os
import signal

from roomcast import ALL, Backend, Refused


async def query(step):
    reader, writer = await asyncio.open_connection("127.0.0.1", os.environ["DATABASE_PORT"])
    writer.write(f"{step}\n".encode())
    response = (await reader.read()).decode()
    writer.close()
    if response not in ("ok", "refuse"):
        raise ConnectionError(response)
    return response == "ok"


class Application(Backend):
    namespace = "/"

    async def admit(self, auth):
        if not await query(f"admit {auth['name']}"):
            raise Refused("forbidden", "not welcome")
        return auth["name"]

    async def connected(self, call, socket):
        await query("connect")

    async def on_work(self, call, socket, event_id):
        await query(f"work {event_id}")
        await query(f"finish {event_id}")
        await self.emit(call, "done", event_id, to=ALL)
        return event_id


class Quiet(Application):
    namespace = "/quiet"


async def main():
    await query("start")
    # Each backend has its own stream, and the scenarios for a failed node follow a single one.
    backends = [Application(), Quiet()] if "WITH_QUIET" in os.environ else [Application()]
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: [each.stop() for each in backends])
    running = [each.run(os.environ["NODE_API"]) for each in backends]
    await asyncio.gather(*running, query(f"ready {os.environ['PORT']}"))


asyncio.run(main())
