"""What becomes of a model's stream: python3 -m unittest test_words"""

import json
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import words


def piece(text: str | None, end: str | None = None) -> str:
    choice = {"delta": {"content": text}, "finish_reason": end}
    return "data: " + json.dumps({"choices": [choice]})


@contextmanager
def model(status: int, *lines: str) -> Iterator[str]:
    """The address of a server that gives everybody these lines."""

    class Model(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            self.send_response(status)
            self.end_headers()
            self.wfile.write("\n\n".join(lines).encode())

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Model) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/v1/chat/completions"
        server.shutdown()


class Words(unittest.TestCase):
    def test_pieces_become_whole_words(self) -> None:
        texts = [None, "\n", "Na", "ïve ", "rea", "ders.", "\n\nN", "ext"]
        pieces = [piece(text) for text in texts]
        with model(200, ": a comment", *pieces, piece(None, "stop"), "data: [DONE]") as url:
            told = list(words.whole_words(words.ask_model(url, "Who?")))
        self.assertEqual(told, ["Naïve ", "readers.\n\n", "Next"])

    def test_a_model_that_fails_is_told(self) -> None:
        for status, lines in [(401, []), (200, [piece("Half an")]), (200, ["data: {"])]:
            with self.subTest(lines=lines), model(status, *lines) as url:
                self.assertRaises(words.ModelError, list, words.ask_model(url, "Who?"))

    def test_readers_do_not_see_the_cause_of_a_failure(self) -> None:
        with model(200) as url, self.assertRaisesRegex(words.ModelError, "^The model's server failed$"):
            list(words.ask_model(f"{url}?key=a secret", "Who?"))


if __name__ == "__main__":
    unittest.main()
