"""Imitates the files of NVIDIA's driver and of RDMA cards, in a mount namespace of the test. It loads no kernel module."""

import os
import subprocess
import sys
from pathlib import Path

from bundles.environments import need, write
from harness import skip

NVIDIA_SMI = """#!/bin/sh
cat << END
GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-parted)
  MIG 3g.20gb     Device  0: (UUID: MIG-a)
  MIG 3g.20gb     Device  1: (UUID: MIG-b)
GPU 1: NVIDIA A100-SXM4-40GB (UUID: GPU-whole)
END
"""
# As NVIDIA/nvidia-modprobe, nvidia-modprobe.c: -u alone creates no file.
NVIDIA_MODPROBE = """#!/bin/sh
case "$*" in
    "-u -c 0") : > /dev/nvidia-uvm ;;
    "-c 255") : > /dev/nvidiactl ;;
    "-c "*) : > /dev/nvidia$2 ;;
    "-f "*) mkdir -p /dev/nvidia-caps; read -r _ minor < "$2"; : > /dev/nvidia-caps/nvidia-cap$minor ;;
    *) exit 1 ;;
esac
"""


def restart_in_mount_namespace():
    if os.environ.pop("COVEY_TEST_HAS_OWN_MOUNTS", None):
        return
    need("unshare", "bwrap", "cc")
    enter = ["unshare", "-m" if os.geteuid() == 0 else "-rm"]
    if subprocess.run([*enter, "true"], check=False).returncode != 0:
        skip("it needs a mount namespace")
    os.execvpe("unshare", [*enter, sys.executable, "-B", *sys.argv], {**os.environ, "COVEY_TEST_HAS_OWN_MOUNTS": "1"})


def mount(*words):
    subprocess.run(["mount", "-n", *words], check=True)


def hide(folder):
    mount("-t", "tmpfs", "-o", "mode=755", "none", folder)


def hide_hardware():
    """Leaves /dev and /sys/class writable, and without GPUs and cards. The daemons get two GPUs through the variable."""
    Path("dev").mkdir()
    hide("dev")
    for name in ("null", "zero", "full", "random", "urandom", "tty"):
        Path("dev", name).touch()
        mount("--bind", f"/dev/{name}", f"dev/{name}")
    Path("dev/shm").mkdir()
    Path("dev/shm").chmod(0o1777)
    Path("dev/fd").symlink_to("/proc/self/fd")
    mount("--move", "dev", "/dev")
    hide("/sys/class")
    for name in ("nvidia-modprobe", "nvidia-smi"):
        write(f"bin/{name}", "#!/bin/sh\nexit 1\n", 0o755)
    for name in [name for name in os.environ if name.startswith(("NCCL_", "FI_"))]:
        del os.environ[name]
    os.environ.update(PATH=f"{os.getcwd()}/bin:{os.environ['PATH']}", CUDA_VISIBLE_DEVICES="0,1", COVEY_RDMA_DEVICE="none")


def compile_library(path, source, *options):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    command = ["cc", "-shared", "-fPIC", f"-Wl,-soname,{Path(path).name}", "-o", path, "-x", "c", "-", "-x", "none", *options]
    subprocess.run(command, input=source, text=True, check=True)


def add_library_folder(folder):
    os.environ["LD_LIBRARY_PATH"] = ":".join(filter(None, [os.path.abspath(folder), os.environ.get("LD_LIBRARY_PATH")]))


def add_libcuda(folder="driver"):
    compile_library(f"{folder}/libcuda.so.1", "int cuInit(unsigned flags) { return flags; }")
    add_library_folder(folder)


def add_driver(has_mig=False):
    """As after a boot: two GPUs, and no device file. With a mount in /proc, the kernel refuses the jobs of users a /proc of their own."""
    del os.environ["CUDA_VISIBLE_DEVICES"]
    add_libcuda()
    hide("/proc/driver")
    hide("/sys/module")
    write("/sys/module/nvidia/version", "550.1.2\n")
    for minor in (0, 1):
        write(f"/proc/driver/nvidia/gpus/0000:0{minor}:00.0/information", f"Model: \t\t A100\nDevice Minor: \t {minor}\n")
    for minor, name in enumerate(("gi1", "gi1/ci0", "gi2", "gi2/ci0") if has_mig else (), 12):
        write(f"/proc/driver/nvidia/capabilities/gpu0/mig/{name}/access", f"DeviceFileMinor: {minor}\nDeviceFileMode: 292\n")


def add_card(name, driver):
    write(f"/sys/class/infiniband/{name}/ports/1/state", "4: ACTIVE\n")
    Path(f"/sys/class/infiniband/{name}/device").mkdir()
    Path(f"/sys/class/infiniband/{name}/device/driver").symlink_to(f"../../bus/pci/drivers/{driver}")
    write("/dev/infiniband/uverbs0", "", 0o666)
    if not Path("/etc/libibverbs.d/mlx5.driver").exists():
        skip("it needs rdma-core (Debian: ibverbs-providers, which libfabric installs)")
