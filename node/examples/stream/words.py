"""Where the words of an answer come from: a model, or the text in answer.txt.

MODEL_URL is the address of any server of chat completions, for example
http://127.0.0.1:11434/v1/chat/completions. MODEL_NAME says which model; MODEL_KEY is sent as token.
"""

import json
import os
import re
import sys
import time
import urllib.request
from collections.abc import Iterable, Iterator
from http.client import HTTPException
from pathlib import Path

URL = os.environ.get("MODEL_URL")
MODEL = os.environ.get("MODEL_NAME", "a model") if URL else None
KEY = os.environ.get("MODEL_KEY")
STYLE = "Answer in plain text without markup, in 300 words at most."
SILENCE_MAX_S = 60

TEXT = Path(__file__).with_name("answer.txt")
WORD_S = 0.12


class ModelError(Exception):
    """The model's server did not give a whole answer. Every reader sees this error's text."""


def answer(question: str) -> Iterator[str]:
    """Each word with the space behind it."""
    return whole_words(ask_model(URL, question)) if URL else read_aloud()


def read_aloud() -> Iterator[str]:
    """At a model's pace, which does not wait for us. Lines of a paragraph are joined."""
    text = re.sub(r"(?<!\n)\n(?!\n)", " ", TEXT.read_text(encoding="utf-8").strip())
    due = time.monotonic()
    for word in whole_words([text]):
        yield word
        due += WORD_S
        time.sleep(max(0, due - time.monotonic()))


def whole_words(pieces: Iterable[str]) -> Iterator[str]:
    """Models send parts of words. A word is whole when the next one begins."""
    rest = ""
    for piece in pieces:
        *whole, rest = re.split(r"(?<=\s)(?=\S)", (rest + piece).lstrip())
        yield from whole
    if rest:
        yield rest


def ask_model(url: str, question: str) -> Iterator[str]:
    messages = [{"role": "system", "content": STYLE}, {"role": "user", "content": question}]
    body = json.dumps({"model": MODEL, "messages": messages, "stream": True}).encode()
    headers = {"content-type": "application/json"}
    if KEY:
        headers["authorization"] = f"Bearer {KEY}"
    try:
        request = urllib.request.Request(url, body, headers)
        with urllib.request.urlopen(request, timeout=SILENCE_MAX_S) as lines:
            for line in lines:
                data = line.decode().partition("data:")[2].strip()
                for choice in json.loads(data or "{}").get("choices", []):
                    yield choice["delta"].get("content") or ""
                    if choice.get("finish_reason"):
                        return
    except (OSError, HTTPException, ValueError, KeyError) as error:
        print(f"The model's server failed: {error}", file=sys.stderr)
        raise ModelError("The model's server failed") from error
    raise ModelError("The model's server broke off")
