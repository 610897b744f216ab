"""The assembly of a manager's messages from chunks."""

import random

import pytest

from roomcast.manager import _chunks
from roomcast.manager._chunks import Assembler, Chunk, MessagesLost


def test_repeated_and_overlapping_chunks_yield_each_message_once() -> None:
    for seed in range(300):
        rng = random.Random(seed)
        lines = [rng.randbytes(rng.randint(1, 20)).hex().encode() for _ in range(20)]
        stream = b"\n" + b"\n".join(lines) + b"\n"
        first = end = rng.randrange(1, len(stream))
        assembler, seen = Assembler(), []
        while end < len(stream):
            start = rng.randint(1, end) if end > first and rng.random() < 0.5 else end
            data = stream[start : start + rng.randint(1, 60)]
            seen += assembler.add(Chunk("a", start, stream[:start].endswith(b"\n"), data))
            end = max(end, start + len(data))
        assert seen == stream[first - 1 :].split(b"\n")[1:-1], seed


def test_a_missing_chunk_is_a_loss() -> None:
    assembler = Assembler()
    assembler.add(Chunk("a", 0, True, b"1\n"))
    with pytest.raises(MessagesLost):
        assembler.add(Chunk("a", 4, True, b"3\n"))


def test_a_discarded_beginning_is_a_loss_only_if_its_sender_continues(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_chunks, "UNFINISHED_BYTES_MAX", 5)
    assembler = Assembler()
    for sender in "ab":
        assert assembler.add(Chunk(sender, 0, True, b"123")) == []
    assert assembler.add(Chunk("b", 3, False, b"4\n")) == [b"1234"]
    with pytest.raises(MessagesLost):
        assembler.add(Chunk("a", 3, False, b"4\n"))
