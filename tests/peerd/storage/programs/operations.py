"""operations.py FOLDER STEP...: a number is the seed of random file operations, and any other word a file to announce and wait for.

Each operation ends by setting the times that it has changed, so two equal folders stay equal.
"""

import os
import random
import shutil
import sys
import time

NAMES = ["a", "b", "c d", "\u00e4", "-e", "a.b"]


def entries(root):
    return sorted(os.path.join(top, name) for top, folders, files in os.walk(root) for name in folders + files)


def is_folder(path):
    return os.path.isdir(path) and not os.path.islink(path)


def is_file(path):
    return os.path.isfile(path) and not os.path.islink(path)


def remove(path):
    if os.path.lexists(path):
        shutil.rmtree(path) if is_folder(path) else os.unlink(path)


def contents(dice):
    size = dice.choice([0, 1, 10, 10, 5000, 300_000]) if dice.random() < 0.99 else (8 << 20) + dice.randrange(-1, 2)
    return dice.choice([dice, random.Random(0)]).randbytes(size)


def change_file(dice, path):
    with open(path, "r+b") as file:
        kind, size = dice.randrange(3), file.seek(0, os.SEEK_END)
        if kind == 0:
            file.write(contents(dice))
        elif kind == 1:
            file.truncate(dice.randrange(size + 2))
        elif size != 0:
            file.seek(dice.randrange(size))
            file.write(b"!")


def operate(dice, root):
    """Returns the paths whose times it may have changed."""
    present = entries(root)
    new = os.path.join(dice.choice([root, *filter(is_folder, present)]), dice.choice(NAMES))
    old, kind = dice.choice(present or [root + "/none"]), dice.choice(["write", "write", "folder", "folder", "link", "change", "mode", "move", "remove"])
    if kind in ("write", "folder", "link"):
        remove(new)
        if kind == "write":
            with open(new, "wb") as file:
                file.write(contents(dice))
        elif kind == "folder":
            os.mkdir(new)
        else:
            os.symlink(dice.choice([*NAMES, ".", "a/b", "/nonexistent"]), new)
        return [new, os.path.dirname(new)]
    if kind == "change" and is_file(old):
        before = os.stat(old)
        change_file(dice, old)
        os.utime(old, ns=(0, before.st_mtime_ns))  # the hardest case: neither its time nor perhaps its size shows the change
    elif kind == "mode" and (is_file(old) or is_folder(old)):
        os.chmod(old, dice.choice([0o700, 0o750, 0o1777] if is_folder(old) else [0o600, 0o755, 0o666]))
        return [old]
    elif kind == "move" and present and not (new + "/").startswith(old + "/") and not old.startswith(new + "/"):
        remove(new)
        os.rename(old, new)
        return [os.path.dirname(old), os.path.dirname(new)]
    elif kind == "remove":
        remove(old)
        return [os.path.dirname(old)]
    return []


def apply(root, seed):
    dice, mask = random.Random(seed), os.umask(0o022)
    for _ in range(dice.randrange(1, 20)):
        for path in operate(dice, root):
            os.utime(path, ns=(0, dice.randrange(-10**17, 2 * 10**18)), follow_symlinks=False)
    os.umask(mask)


if __name__ == "__main__":
    for step in sys.argv[2:]:
        if step.isdigit():
            apply(sys.argv[1], int(step))
            continue
        os.close(os.open(step + ".reached", os.O_CREAT))
        for _ in range(24000):
            if not os.path.exists(step):
                time.sleep(0.01)
