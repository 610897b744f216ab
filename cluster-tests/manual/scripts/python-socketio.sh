# Hidden set-up and assertions for docs/guides/python-socketio.md.

### example
cat > client.mjs <<'END'
import { io } from "socket.io-client";

io("http://127.0.0.1:8000").on("connect", () => console.log("connected")).onAny(console.log);
END
node client.mjs > client.log 2>&1 &
await_text connected client.log
