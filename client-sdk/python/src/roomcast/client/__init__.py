"""A Socket.IO client that receives each event once and in order, or reports a gap.

- `_client`: the public class; retries requests.
- `_session`: reconnects, resumes and renews the token.
- `_user`: notices that the credentials belong to another user.
- `_tokens`: reads a token's claims.
- `_connection`: one connection, with its requests.
- `_packets`, `_socket`: Socket.IO's packets, and Engine.IO over a WebSocket.
- `_rooms`: joins rooms, renews their tokens, and joins them again in a new session.
- `_inbox`: queues events, runs their handlers in order, and saves the position.
- `_position`: what the client has received, as a pure value.
- `_events`: the values that handlers receive.
- `_store`: keeps the position across restarts.
"""

from ._client import Client
from ._events import Event, Gap
from ._store import FileStore, Store

__all__ = ["Client", "Event", "FileStore", "Gap", "Store"]
