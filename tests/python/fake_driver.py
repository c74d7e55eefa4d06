"""Builds fake_driver.c, and writes the module `cuda` through which a test's functions use it."""

import shutil
from pathlib import Path

from lazy_pytest import pytest
from support import run, write


def install_fake_driver():
    """The texts of the errors are those of PyTorch's shortage (pytorch issue 128601) and of JAX's fault (openxla/xla issue 15945)."""
    compiler = next(filter(shutil.which, ("cc", "gcc", "clang")), None)
    if compiler is None:
        pytest.skip("it needs a C compiler for a fake CUDA driver")
    library = Path("libcuda.so.1").absolute()
    run(compiler, "-shared", "-fPIC", "-Wl,-soname,libcuda.so.1", "-o", library, Path(__file__).with_suffix(".c"))
    text = f"""
        import ctypes, os, signal, subprocess

        def launch(result):
            return ctypes.CDLL({str(library)!r}).fake_launch(result)

        def work(how="good"):
            if launch(dict(fault=700, caught=710, shortage=2).get(how, 0)) >= 700 and how != "caught":
                raise RuntimeError("INTERNAL: failed to synchronize the stream")
            if how == "shortage":
                raise RuntimeError("CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`")
            return os.getpid()

        class Model:
            def work(self, how="good"):
                return work(how)

            def delay_kills(self):
                forker = os.getppid()
                os.kill(forker, signal.SIGSTOP)
                subprocess.Popen(["sh", "-c", f"sleep 1; kill -CONT {{forker}}"])
    """
    write("cuda.py", text)
