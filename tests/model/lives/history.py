"""Decides which versions a tenant may have.

A version is the whole content of a tenant after one write. Each write applies only to the version that its client has just read. So a
write with an unknown outcome either becomes the next version or never applies, and any other change of the version is a loss.
"""


class History:
    def __init__(self, name):
        self.name, self.current = name, 0
        #: Every version that the tenant has had or may have had, in order, and the position of the current one.
        self.versions, self.position = [0], 0
        #: The writes on the current version whose outcome is unknown.
        self.unknown = set()
        #: The running request may return the tenant to one of these versions, once.
        self.consent = ()

    def sent(self, version):
        self.versions.append(version)
        self.unknown.add(version)

    def refused(self, version):
        self.versions.remove(version)
        self.unknown.remove(version)

    def observe(self, version):
        """Records the version that was read or acknowledged."""
        if version == self.current:
            return
        if version not in self.unknown:
            assert version in self.consent, (
                f"lost writes: {self.name} has version {version} after {self.current}; the request allows {list(self.consent) or 'no loss'}"
            )
            self.consent = ()
        self.versions.append(version)
        self.current, self.position, self.unknown = version, len(self.versions) - 1, set()


class Since:
    """The versions of a tenant from its current one on. `end` excludes those that are written later."""

    def __init__(self, history):
        self.history, self.start, self.ended = history, history.position, None

    def end(self):
        self.ended = list(self)

    def __iter__(self):
        return iter(dict.fromkeys(self.ended or self.history.versions[self.start :]))
