"""Derives the global random generators of each trial from those of the script, so that a seeded script can be repeated."""

import hashlib
import random
import sys


def _seeded_states() -> dict[str, bytes]:
    """Returns the states of the libraries that somebody has seeded."""
    found = {}
    if (numpy := sys.modules.get("numpy.random")) and getattr(numpy.mtrand._rand._bit_generator, "_seed_seq", True) is None:
        found["numpy"] = b"%b %d" % (numpy.get_state()[1].tobytes(), numpy.get_state()[2])
    if (torch := sys.modules.get("torch")) and torch.initial_seed() < 2**32:  # its own seeds are longer
        found["torch"] = bytes(torch.get_rng_state().tolist())
    return found


_studies = 0


def of_script() -> dict[str, str]:
    """Leaves the generators as they are. `random` does not tell whether it was seeded, so on its own it differs for each study."""
    global _studies
    _studies += 1
    states = _seeded_states()
    states["random"] = repr((random.getstate(), 0 if states else _studies)).encode()
    return {name: hashlib.sha256(state).hexdigest() for name, state in states.items()}


def apply(pending: dict[str, str], trial_seed: int, keeps_seeded: bool) -> None:
    """Seeds the libraries that are loaded, and removes them from `pending`."""
    for name in (pending.keys() & sys.modules.keys()) - set(_seeded_states() if keeps_seeded else ()):
        seed = random.Random(f"{pending.pop(name)} {trial_seed}").getrandbits(32)
        if name == "torch":
            sys.modules[name].manual_seed(seed)
        else:
            (random if name == "random" else sys.modules[name].random).seed(seed)


def missed(pending: dict[str, str]) -> set[str]:
    """Returns the libraries that were imported too late for `apply`, and still have no seed."""
    return (pending.keys() & sys.modules.keys()) - _seeded_states().keys() if pending else set()
