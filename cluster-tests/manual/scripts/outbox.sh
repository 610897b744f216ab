# Hidden set-up and assertions for docs/guides/outbox.md.

### the-code
# These tests use a database of their own, which the running relay does not see.
mkdir faults && cp shop.py relay.py faults && cd faults
cat > faults.py <<'END'
import json, sqlite3, subprocess, threading, time, urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from shop import database, place_order

NODE = "127.0.0.1:4001"

def call(path, body=None):
    request = urllib.request.Request(f"http://{NODE}/v1/{path}", body, {"content-type": "application/json"})
    return json.load(urllib.request.urlopen(request))

def count(table):
    return database.execute(f"SELECT count(*) FROM {table}").fetchall()[0][0]

def new_events():
    global offset
    page = call("history?room=orders" + (f"&after={offset}" if offset else ""))
    offset = page["offset"]
    return [event["args"][0] for event in page["events"]]

def new_items():
    return [event["item"] for event in new_events()]

def start_relay(*nodes):
    return subprocess.Popen(["python3", "relay.py", *nodes], stdout=subprocess.PIPE, text=True)

def drain(*nodes):
    relay, deadline = start_relay(*nodes), time.monotonic() + 120
    while count("outbox"):
        assert relay.poll() is None and time.monotonic() < deadline
        time.sleep(0.05)
    relay.kill()
    relay.wait()

def crash_before_delete():
    database.execute("CREATE TRIGGER crash BEFORE DELETE ON outbox BEGIN SELECT RAISE(ABORT, 'a test'); END")
    assert start_relay(NODE).wait(120) != 0
    database.execute("DROP TRIGGER crash")

offset = None
assert new_items() == ["tea", "coffee"]

# An order is not committed without its event.
database.execute("CREATE TRIGGER full BEFORE INSERT ON outbox BEGIN SELECT RAISE(ABORT, 'a test'); END")
try:
    place_order(database, "never")
except sqlite3.IntegrityError:
    database.execute("DROP TRIGGER full")
assert count("orders") == 0

# The relay crashes between the publish and the delete.
place_order(database, "a")
place_order(database, "b")
crash_before_delete()
assert new_items() == ["a"] and count("outbox") == 2
drain(NODE)
assert new_items() == ["b"]

# A proxy fails three requests: one is not applied, and two have an unknown outcome.
faults = [503, 504, None]
class Proxy(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        status = faults.pop(0) if faults else 200
        if status != 503:
            call("publish", body)
        if status:
            self.send_response(status)
            self.end_headers()
proxy = HTTPServer(("127.0.0.1", 4010), Proxy)
threading.Thread(target=proxy.serve_forever, daemon=True).start()
for item in "cde":
    place_order(database, item)
drain("127.0.0.1:4010", NODE)
assert new_items() == ["c", "d", "e"] and not faults

# After its key is evicted, a row becomes a second event with the same ID.
place_order(database, "f")
crash_before_delete()
call("publish-batch", json.dumps({"publishes": [{"rooms": ["x"], "event": "x", "key": str(n)} for n in range(20)]}).encode())
drain(NODE)
first, second = new_events()
assert first == second

# A row that is too large stops the relay, and no later row overtakes it.
place_order(database, "x" * 1_000_001)
place_order(database, "g")
assert start_relay(NODE).wait(120) == 1
assert new_items() == [] and count("outbox") == 2
END
python3 faults.py
