"""Functions as apps of peerd, and its jobs, volumes, secrets and sandboxes. Replicas get a copy, so it uses only the standard library."""

from .app import App
from .function import Function, SpawnedCall, batched, lookup, method
from .image import Image
from .jobs import Job, submit
from .sandbox import run_sandboxed
from .storage import Secret, Volume

__all__ = ["App", "Function", "Image", "Job", "Secret", "SpawnedCall", "Volume", "batched", "lookup", "method", "run_sandboxed", "submit"]
