"""Client managers that connect python-socketio and Flask-SocketIO servers through Roomcast.

- `_blocking`, `_asyncio`: the two managers.
- `_base`: their options, their state in each process, and the encoding of a message.
- `_outbox`: publishes the messages of one process, in order.
- `_follower`: reads the messages of the other processes.
- `_crashes`: notices that another server has vanished with its queue.
- `_chunks`: the format of the channel's events.
- `_library`: the private APIs of python-socketio and the hosts.
- `_exit`: decides whether a process may queue messages, and stores them before it exits.
- `_connection`: a connection to the API port that fails over between nodes.
"""

from ._asyncio import AsyncRoomcastManager
from ._blocking import RoomcastManager

__all__ = ["AsyncRoomcastManager", "RoomcastManager"]
