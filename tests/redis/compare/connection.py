"""A connection that keeps the type of each reply, which a client library hides. Strings stand for their Latin-1 bytes."""

import socket
from collections import defaultdict
from typing import NamedTuple

from harness.programs import TIMEOUT


class Reply(NamedTuple):
    #: The first byte of the frame. The nulls of RESP2 are `$-1` and `*-1`.
    marker: str
    #: Text, or a list of replies. In a map, names and values alternate.
    content: object = ""

    def __repr__(self):
        return f"{self.marker}{self.content!a}"

    @property
    def is_error(self):
        return self.marker == "-"

    @property
    def is_null(self):
        return self.marker in ("$-1", "*-1", "_")

    def texts(self):
        """Returns the text of each scalar, at any depth."""
        if isinstance(self.content, list):
            return [text for item in self.content for text in item.texts()]
        return [] if self.is_null else [self.content]


class Connection:
    def __init__(self, tenant, protocol):
        self.socket = socket.create_connection(tenant.address, TIMEOUT)
        self.input = self.socket.makefile("rb")
        #: The channels or patterns of SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
        self.subscriptions = defaultdict(set)
        self.messages = []
        [reply] = self.run([["HELLO", protocol, "AUTH", "default", tenant.token]])
        assert not reply.is_error, reply

    def close(self):
        self.input.close()
        self.socket.close()

    def run(self, commands):
        """Sends a pipeline, and returns one reply for each command."""
        frames = (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in commands)
        self.socket.sendall("".join(frames).encode("latin-1"))
        return [self.read_reply(name.upper(), arguments) for name, *arguments in commands]

    def take_messages(self):
        messages, self.messages = self.messages, []
        return messages

    def read_reply(self, name, arguments):
        """Joins the confirmations of several channels into one array."""
        reply = self.read_past_messages()
        if reply == ("+", "RESET"):
            self.subscriptions.clear()
        if not name.endswith("SUBSCRIBE") or reply.is_error:
            return reply
        topics = self.subscriptions[name.replace("UN", "")]
        changed = arguments or list(topics)
        confirmations = [reply, *(self.read_past_messages() for _ in changed[1:])]
        (topics.difference_update if "UN" in name else topics.update)(changed)
        return Reply("*", confirmations)

    def read_past_messages(self):
        while True:
            frame = self.read_frame()
            if not (frame.marker in "*>" and frame.content and frame.content[0].content in ("message", "pmessage", "smessage")):
                return frame
            self.messages.append(frame)

    def read_frame(self):
        line = self.input.readline().decode("latin-1")
        assert line.endswith("\r\n"), "the server closed the connection"
        marker, text = line[0], line[1:-2]
        if marker not in "$=*~%>":
            return Reply(marker, text)
        if text == "-1":
            return Reply(marker + text)
        if marker in "$=":
            return Reply(marker, self.input.read(int(text) + 2)[:-2].decode("latin-1"))
        return Reply(marker, [self.read_frame() for _ in range(int(text) * (2 if marker == "%" else 1))])
