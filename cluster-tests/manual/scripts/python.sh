# Hidden set-up and assertions for client-sdk/python/README.md.

### backend
timeout 120 python3 - <<'END'
import asyncio, roomcast

publisher = roomcast.Publisher("127.0.0.1:4001", namespace="/shop")
first, _ = (publisher.publish("orders", "order", number) for number in (1, 2))
seen = asyncio.Queue()
client = roomcast.Client("http://127.0.0.1:3000", namespace="/shop", on_gap=seen.put)
client.on("order")(seen.put)

async def main():
    async with client:
        await client.join("orders", after=first.offset)
        assert (await seen.get()).args == (2,)
        assert await client.call("place order", "tea") == ("placed", "tea")
        assert (await seen.get()).args == ("tea",)

asyncio.run(main())
END

### manager
cat > client.mjs <<'END'
import { io } from "socket.io-client";

io("http://127.0.0.1:8000").on("connect", () => console.log("connected")).onAny(console.log);
END
node client.mjs > client.log 2>&1 &
await_text connected client.log
