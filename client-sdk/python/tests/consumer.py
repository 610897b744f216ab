"""consumer.py URL NAMESPACE TOKEN DATABASE AFTER: commits each event and its position in one transaction."""

import asyncio
import os
import signal
import sqlite3
import sys

from roomcast import Client, Event, Gap

url, namespace, token, path, after = sys.argv[1:]
database = sqlite3.connect(path)
database.executescript(
    "PRAGMA synchronous = OFF; CREATE TABLE IF NOT EXISTS events (n);"
    "CREATE TABLE IF NOT EXISTS position (text)"
)


class Transaction:
    def load(self) -> str | None:
        return next((text for (text,) in database.execute("SELECT text FROM position")), None)

    def save(self, position: str) -> None:
        database.execute("REPLACE INTO position (rowid, text) VALUES (1, ?)", (position,))
        database.commit()


def on_gap(gap: Gap) -> None:
    # A failed handler may have left half of its changes.
    database.rollback()
    assert not gap.rooms or gap.reason == "handler_failed"


client = Client(url, namespace=namespace, token=token, store=Transaction(), on_gap=on_gap)
client.on("end")(lambda _: client.stop())


@client.on("n")
def insert(event: Event) -> None:
    database.execute("INSERT INTO events VALUES (?)", event.args)
    if str(event.args[0]) == os.environ["CRASH_AT"]:
        signal.raise_signal(signal.SIGKILL)


async def main() -> None:
    async with client:
        if not client.rooms:
            await client.join("room", after=after)
        await client.wait()


asyncio.run(main())
