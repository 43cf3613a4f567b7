"""The --output file. A run that fails or is killed before it has a result leaves the path as it was."""
import os


def check(path: str) -> None:
    """Raises OSError if the path cannot be written, so that a run fails at once and not after minutes."""
    existed = os.path.exists(path)
    open(path, 'a').close()
    if not existed:
        os.remove(os.path.realpath(path))


def write(path: str, text: str) -> None:
    """Writes in place, because the path may be a link, a device or a bind mount. A new file is removed on failure."""
    existed = os.path.exists(path)
    try:
        with open(path, 'w') as file:
            file.write(text)
    except BaseException:
        if not existed and os.path.exists(path):
            os.remove(os.path.realpath(path))
        raise
