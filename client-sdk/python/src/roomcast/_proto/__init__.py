"""Loads the protobuf messages. hatch_build.py generates the other files of this folder.

The messages have their own descriptor pool, so an application can also import stubs that it has generated
from any version of the same files.
"""

from importlib.resources import files
from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

_POOL = DescriptorPool()
for _file in FileDescriptorSet.FromString((files(__name__) / "descriptors.binpb").read_bytes()).file:
    _POOL.AddSerializedFile(_file.SerializeToString())


def message_classes(file: str) -> dict[str, type[Message]]:
    types = _POOL.FindFileByName(file).message_types_by_name
    return {name: GetMessageClass(descriptor) for name, descriptor in types.items()}


def adopt(value: Any) -> Any:
    """Converts the messages of an application's own stubs, also inside dictionaries."""
    if isinstance(value, Message) and value.DESCRIPTOR.file.pool is not _POOL:
        own = GetMessageClass(_POOL.FindMessageTypeByName(value.DESCRIPTOR.full_name))
        return own.FromString(value.SerializeToString())
    if isinstance(value, dict):
        return {name: adopt(each) for name, each in value.items()}
    return value
