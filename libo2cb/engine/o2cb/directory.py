"""The log's directory on a real filesystem."""

import errno
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

NAME: Final = "controld"
MAX_FILE_BYTES: Final = 1 << 20
"""The most that is read of a record's file. No record needs that much, so a longer file fails its checksum."""


class VolumeDirectory:
    """The log's directory on the control volume. It implements log.Directory.

    All calls start at a descriptor of the volume's root, so that no record can end up under the mount point. They look
    the directory up each time, so that every node notices when it is renamed.

    Attributes:
        device: the volume's device number.
    """

    def __init__(self, volume: Path) -> None:
        self.path = str(volume / NAME)
        self._root = os.open(volume, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self.device = os.fstat(self._root).st_dev
        except OSError:
            self.close()
            raise

    def create(self, links: Mapping[str, str]) -> None:
        """Create the directory with these links, unless another node was first.

        It is filled under another name and then renamed, so that it appears in one step.
        """
        draft = f"{NAME}.{os.urandom(8).hex()}"
        os.mkdir(draft, 0o700, dir_fd=self._root)
        try:
            for name, target in links.items():
                os.symlink(target, f"{draft}/{name}", dir_fd=self._root)
            os.rename(draft, NAME, src_dir_fd=self._root, dst_dir_fd=self._root)
        except OSError as error:
            for name in links:
                with suppress(FileNotFoundError):
                    os.unlink(f"{draft}/{name}", dir_fd=self._root)
            os.rmdir(draft, dir_fd=self._root)
            if error.errno not in (errno.ENOTEMPTY, errno.EEXIST):
                raise

    def names(self) -> list[str]:
        """List the directory's entries; none if it does not exist."""
        try:
            descriptor = self._open("", os.O_RDONLY | os.O_DIRECTORY)
        except FileNotFoundError:
            return []
        try:
            return os.listdir(descriptor)  # noqa: PTH208 (pathlib takes no descriptor)
        finally:
            os.close(descriptor)

    def read_link(self, name: str) -> str | None:
        """Return a link's target; None if there is no such entry, and empty if it is not a link."""
        try:
            return os.readlink(f"{NAME}/{name}", dir_fd=self._root)
        except FileNotFoundError:
            return None
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            return ""

    def link(self, name: str, target: str) -> bool:
        """Create a symbolic link. Return False if the name exists."""
        try:
            os.symlink(target, f"{NAME}/{name}", dir_fd=self._root)
        except FileExistsError:
            return False
        return True

    def read_file(self, name: str) -> str | None:
        """Return a file's content; None if there is no such file."""
        with suppress(FileNotFoundError), open(name, "rb", opener=self._open) as file:
            return file.read(MAX_FILE_BYTES).decode(errors="replace")
        return None

    def write_file(self, name: str, text: str) -> None:
        """Create a file. A partial one is removed, or each retry on a full volume would leave another."""
        try:
            with open(name, "xb", opener=self._open) as file:
                file.write(text.encode())
                file.flush()
                os.fsync(file.fileno())
        except OSError:
            self.remove(name)
            raise

    def remove(self, name: str) -> None:
        """Remove an entry. OCFS2 can answer ESTALE if another node is removing it too."""
        try:
            os.unlink(f"{NAME}/{name}", dir_fd=self._root)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ESTALE):
                raise

    def sync(self) -> None:
        """Commit the directory's changes to the journal."""
        descriptor = self._open("", os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def close(self) -> None:
        """Close the descriptor of the control volume, so that it can be unmounted."""
        os.close(self._root)

    def _open(self, name: str, flags: int) -> int:
        return os.open(f"{NAME}/{name}", flags, 0o600, dir_fd=self._root)
