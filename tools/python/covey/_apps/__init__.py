"""Functions as apps of peerd, and its jobs, volumes and secrets. Replicas get a copy, so it uses only the standard library."""

from .app import App
from .function import Function, SpawnedCall, batched, lookup, method
from .image import Image
from .instances import on_exit
from .jobs import Job, submit
from .storage import Secret, Volume

__all__ = ["App", "Function", "Image", "Job", "Secret", "SpawnedCall", "Volume", "batched", "lookup", "method", "on_exit", "submit"]
