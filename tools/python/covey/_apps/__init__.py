"""Functions as apps of peerd, and its jobs, volumes and secrets. Replicas get a copy, so it uses only the standard library."""

from .app import App
from .function import Function, lookup
from .image import Image
from .instances import on_exit
from .jobs import Job, submit
from .methods import batched, method
from .outcomes import SpawnedCall
from .storage import Secret, Volume

__all__ = ["App", "Function", "Image", "Job", "Secret", "SpawnedCall", "Volume", "batched", "lookup", "method", "on_exit", "submit"]
