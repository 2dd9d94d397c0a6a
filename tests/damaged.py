"""Generates malformed messages by changing, removing or inserting bytes."""

import random


def damaged(chance: random.Random, usual: bytes) -> bytes:
    """Return ``usual`` with up to three random edits, or sometimes entirely random bytes."""
    if not usual or chance.random() < 0.2:
        return chance.randbytes(chance.randrange(60))
    text = bytearray(usual)
    for _ in range(chance.randint(1, 3)):
        place = chance.randrange(len(text))
        text[place : place + chance.randrange(3)] = chance.randbytes(chance.randrange(3))
        text = text or bytearray(b"\0")
    return bytes(text)
