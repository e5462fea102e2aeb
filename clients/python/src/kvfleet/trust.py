"""Verification of the server's certificate against a CA that may rotate, or against the system's roots."""

from __future__ import annotations

import contextlib
import os
import ssl
from pathlib import Path
from typing import Any, Self

from .credentials import read_text
from .endpoints import read_endpoint


def trusting(ca: str | os.PathLike[str] | None) -> ssl.SSLContext:
    """Returns a context that trusts only `ca`, which is PEM text or a file. None means the system's roots."""
    if ca is None:
        return ssl.create_default_context()
    if isinstance(ca, str) and "-----BEGIN" in ca:
        return _from_pem(ca, "the CA")
    file = _CaFile(Path(ca))
    file.load()
    return file


def _from_pem(text: str, name: str) -> ssl.SSLContext:
    # A bundle may be indented, and may have comments that are not ASCII.
    pem = "\n".join(line.strip() for line in text.encode("ascii", "ignore").decode().splitlines())
    # For empty text, `create_default_context` would load the system's roots.
    if "-----BEGIN" in pem:
        with contextlib.suppress(ssl.SSLError):
            context = ssl.create_default_context(cadata=pem)
            # The defaults depend on Python's version. Like the operator, accept an intermediate as the CA, and a CA without key usage.
            context.verify_flags = (context.verify_flags | ssl.VERIFY_X509_PARTIAL_CHAIN) & ~ssl.VERIFY_X509_STRICT
            return context
    raise ssl.SSLError(ssl.SSL_ERROR_SSL, f"{name} is not a bundle of PEM certificates; use the Secret's `ca.crt`, or `data-ca.crt` of `kvnode certs`")


class _CaFile(ssl.SSLContext):
    """Reads a CA file for each new connection. A context cannot forget a certificate, so this one delegates to a new context."""

    def __new__(cls, path: Path) -> Self:
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, path: Path) -> None:
        # The path is not resolved, because the kubelet replaces a symbolic link in it.
        self._path = path.absolute()
        self._last: tuple[str | None, ssl.SSLContext] | None = None

    def _read(self) -> str | None:
        return read_text(self._path)

    def load(self) -> ssl.SSLContext:
        """Returns the context for the file's content, or for its last valid content."""
        last = self._last
        try:
            text = self._read()
            if last is None or text != last[0]:
                self._last = last = (text, ssl.create_default_context() if text is None else _from_pem(text, str(self._path)))
        except (OSError, UnicodeError):
            if last is None:
                raise
        return last[1]

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        return self.load().wrap_socket(*arguments, **options)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return self.load().wrap_bio(*arguments, **options)


class OptionalCaFile(_CaFile):
    """The `ca.crt` of a Secret, which may come and go. Without it, the system's roots apply."""

    def _read(self) -> str | None:
        try:
            return super()._read()
        except FileNotFoundError:
            # If TLS was turned off, requests that still use it need the last CA.
            if self._last is not None and read_endpoint(self._path.parent).startswith("http://"):
                raise
            return None
