"""What a daemon gives to jobs with GPUs, and what it and `peerd doctor` say: hosts.py CASE"""

import os
import re
import resource
import shutil
import subprocess
import sys
from pathlib import Path

from bundles.environments import make_root, write
from gpu import fake_host
from harness import PEERD, run_case, skip, until
from shared_cluster import Cluster, Person

ONE_GPU = ["submit", "--gpus", "1"]
TWO_RANKS = [*ONE_GPU, "--ranks", "2", "--max-restarts", "0"]
TWO_HOSTS = [*TWO_RANKS, "--ranks-per-host", "1"]
IMAGE = ["--image", "./root"]
# Rank 1 opens a descriptor of rank 0 by its process ID, and then outlives it.
EXCHANGE = """
if [ $RANK = 0 ]; then
    echo handle > /dev/shm/memory; exec 7< /dev/shm/memory; echo $$ > /dev/shm/pid
    until [ -e /dev/shm/done ]; do sleep 0.1; done
else
    until [ -s /dev/shm/pid ]; do sleep 0.1; done
    read pid < /dev/shm/pid; cat /proc/$pid/fd/7; : > /dev/shm/done
    while [ $pid != $$ -a -e /proc/$pid ]; do sleep 0.1; done
fi
readlink /proc/self/ns/pid /proc/self/ns/ipc /proc/self/ns/user
"""
SHARE = """
if [ $RANK = 0 ]; then echo handle > /dev/shm/handle; else until [ -s /dev/shm/handle ]; do sleep 0.1; done; cat /dev/shm/handle; fi
readlink /proc/self/ns/pid /proc/self/ns/ipc
"""


def doctor(person, *options):
    findings = person.json("doctor", "--bind", "127.0.0.1:0", *options)
    return {f"{each.get('daemon', '')} {each['about']}".strip(): "{is}: {found} -> {advice}".format(**each) for each in findings}


def members_of(namespace):
    listed = subprocess.run("readlink /proc/[0-9]*/ns/ipc", shell=True, capture_output=True, text=True, check=False).stdout
    return listed.split().count(namespace)


def check_namespaces(cluster):
    """CUDA's IPC handles do not cross PID namespaces (openucx/ucx pull 11514), nor descriptors user namespaces (its issue 4224)."""
    alice = cluster.add("alice")
    make_root("root", "sh", "cat", "sleep", "readlink")
    own = {os.readlink(f"/proc/self/ns/{each}") for each in ("pid", "ipc", "user")}
    for options in ([], [*IMAGE, "--volume", "data=data"]):
        output = alice(*TWO_RANKS, *options, "sh", "-c", EXCHANGE)
        seen = re.findall(r"\w+:\[\d+\]", output)
        assert "[1] handle\n" in output and len(seen) == 6 and len(set(seen) - own) == 3, output
    for options in ([], IMAGE):
        Path("/dev/shm/handle").unlink(missing_ok=True)
        output = cluster.admin(*TWO_RANKS, *options, "sh", "-c", SHARE)
        seen = re.findall(r"(?:pid|ipc):\[\d+\]", output)
        assert "[1] handle\n" in output and len(seen) == 4 and len(set(seen)) == 2, output
    assert "exit code 7" in alice(*TWO_RANKS, "sh", "-c", "[ $RANK = 0 ] || exit 7; sleep 599", code=7)
    alice(*ONE_GPU, "-n", "2", str(Path(PEERD).with_name("hello")))

    script = "trap 'echo saved; exit' TERM; readlink /proc/self/ns/ipc; sleep 599 & wait"
    for name in ("stopped", "lost"):
        job = alice.start(*TWO_RANKS, "--id", name, "--stop-grace", "1min", "sh", "-c", script)
        namespace = job.expect(r"(?s)(ipc:\[\d+\]).*\1")
        assert members_of(namespace) > 0
        if name == "stopped":
            processes = ["sh", "-c", "cat /proc/[0-9]*/comm; true"]
            until(lambda processes=processes: alice("exec", "stopped", *processes).count("sleep") == 2)
            assert "sleep" not in alice("submit", *processes)
            alice("stop", name)
            job.expect("(?s)(saved).*saved")
            assert doctor(cluster.admin, "--daemons")["one CUDA IPC"].startswith("good")
            assert "not allowed" in alice.result("doctor", "--daemons").stdout
        else:
            cluster.daemons["one"].kill()
        until(lambda namespace=namespace: members_of(namespace) == 0)


def namespaces():
    check_namespaces(Cluster("--gpus", "2"))


def namespaces_without_root():
    if "4294967295" not in Path("/proc/self/uid_map").read_text() or not shutil.which("setpriv"):
        skip("the other cases already run without root")
    shutil.copy(PEERD, "peerd")
    admin = Person("admin")
    for each in (".", "home-admin"):
        os.chown(each, 54321, 54321)
    os.chmod(".", 0o755)
    os.environ["PATH"] = f"{os.getcwd()}/bin:/usr/bin:/bin"
    admin.prefix += ["setpriv", "--reuid=54321", "--regid=54321", "--clear-groups", "sh", "-c", 'shift; exec ./peerd "$@"', "sh"]
    check_namespaces(Cluster("--gpus", "2", admin=admin))


def device_files():
    """nvidia-uvm is loaded at first use, by a setuid program that a container cannot run (NVIDIA/enroot issue 106)."""
    fake_host.add_driver()
    for name in ("nvidiactl", "nvidia1"):
        Path("/dev", name).touch()
    make_root("root", "sh")
    cluster = Cluster("--gpus", "1", isolates=False)
    advice = "/dev/nvidia-uvm is missing.*nvidia-modprobe -u -c 0"
    assert re.search(advice, cluster.daemons["one"].output())
    assert re.search(advice, doctor(cluster.admin)["GPU devices"])
    assert re.search(advice, cluster.admin.result(*ONE_GPU, *IMAGE, "sh", "-c", ":").stderr)
    local_run = ["run", "-n", "1", *IMAGE, "sh", "-c", "cd /dev; echo nvidia*"]
    assert re.search(advice, cluster.admin.result(*local_run).stderr)
    cluster.daemons["one"].stop()
    write("bin/nvidia-modprobe", fake_host.NVIDIA_MODPROBE, 0o755)
    assert cluster.admin(*local_run).endswith("nvidia-uvm nvidia1 nvidiactl\n")
    Path("/dev/nvidia-uvm").unlink()
    assert "is missing" not in cluster.start("one", "up").output()
    # A container does not get more GPUs than it was given.
    assert cluster.admin(*ONE_GPU, *IMAGE, "sh", "-c", "cd /dev; echo nvidia*") == "nvidia-uvm nvidia1 nvidiactl\n"
    assert doctor(cluster.admin, "--daemons")["one GPU devices"].startswith("good")


def user_jobs():
    """CUDA opens /dev/nvidia*, and RDMA needs locked memory (NCCL's user guide, "Networking Troubleshooting")."""
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (32 << 10, 64 << 10))
    fake_host.add_card("mlx5_0", "mlx5_core")
    for name in ("nvidiactl", "nvidia-uvm"):
        Path("/dev", name).touch()
    cluster = Cluster("--gpus", "2")
    alice = cluster.add("alice")
    show = ["sh", "-c", "ulimit -l; cd /dev; echo nvidia* infiniband/*"]
    assert alice(*ONE_GPU, *show) == "64\nnvidia-uvm nvidiactl infiniband/uverbs0\n"
    assert "nvidia-uvm" not in alice("submit", *show)
    assert re.match("note: .*LimitMEMLOCK=infinity", doctor(cluster.admin, "--daemons")["one locked memory"])


def mig():
    """Only its UUID selects a MIG device (NVIDIA's MIG User Guide, "MIG Device Names")."""
    fake_host.add_driver(has_mig=True)
    write("bin/nvidia-modprobe", fake_host.NVIDIA_MODPROBE, 0o755)
    write("bin/nvidia-smi", fake_host.NVIDIA_SMI, 0o755)
    admin = Cluster("--gpus", "3", isolates=False).admin
    assert sorted(os.listdir("/dev/nvidia-caps")) == [f"nvidia-cap{each}" for each in range(12, 16)]
    several = admin.result("submit", "--gpus", "3", "printenv", "CUDA_VISIBLE_DEVICES")
    assert several.stdout == "MIG-a,MIG-b,GPU-whole\n" and "CUDA shows it only one" in several.stderr, several
    jobs = [admin.start(*ONE_GPU, "sh", "-c", "echo has $CUDA_VISIBLE_DEVICES; sleep 599") for _ in range(3)]
    assert {each.expect(r"has (\S+)\n") for each in jobs} == {"MIG-a", "MIG-b", "GPU-whole"}
    assert not any("CUDA shows" in each.output() for each in jobs)
    assert doctor(admin)["GPUs"].startswith("good: driver 550.1.2, 3 GPUs, counting 2 of MIG")
    write("bin/nvidia-smi", "#!/bin/sh\nexit 1\n", 0o755)
    assert doctor(admin)["GPUs"].startswith("note: driver 550.1.2, 2 GPUs, without this host's MIG devices")


def mig_in_python():
    python = Path(PEERD).parent.parent / "python/bin/python"
    if not python.exists() or subprocess.run([python, "-c", "import covey"], check=False).returncode != 0:
        skip("it needs the Python package")
    fake_host.add_driver(has_mig=True)
    for name in ("nvidiactl", "nvidia0", "nvidia1"):
        Path("/dev", name).touch()
    write("bin/nvidia-smi", fake_host.NVIDIA_SMI, 0o755)
    script = """if True:
        import covey, os
        from covey._apps.own_daemon import count_gpus
        print(count_gpus(), covey.remote(gpus=3)(lambda: os.environ["CUDA_VISIBLE_DEVICES"]).remote().result())"""
    output = subprocess.check_output([python, "-c", script], text=True, timeout=240)
    assert output == "3 MIG-a,MIG-b,GPU-whole\n", output


def settings():
    """A variable outranks NCCL's files, and the first value in those counts (NCCL's src/misc/param.cc)."""
    write("topology/host.xml", "<system/>\n")
    lines = ["#NCCL_ALGO=Tree", "NCCL_SOCKET_IFNAME=ib0\r", "NCCL_SOCKET_IFNAME=ib1", "NCCL_DEBUG=INFO", "TOKEN=secret"]
    write("home-admin/.nccl.conf", "\n".join([*lines, f"NCCL_TOPO_FILE={os.getcwd()}/topology/host.xml"]))
    make_root("root", "sh", "cat")
    fake_host.hide("/usr/local/src")
    fake_host.add_libcuda("/usr/local/src")
    cluster = Cluster("--gpus", "2", wrapper=["env", "NCCL_DEBUG=WARN", "OFI_NCCL_PROTOCOL=RDMA"])
    admin, alice = cluster.admin, cluster.add("alice")
    show = ["sh", "-c", 'echo $NCCL_ALGO $TOKEN $NCCL_SOCKET_IFNAME $NCCL_DEBUG $OFI_NCCL_PROTOCOL $(cat "$NCCL_TOPO_FILE")']
    for person, options in ((alice, []), (alice, IMAGE), (admin, IMAGE), (admin, ["--env", "HOME=/tmp"])):
        assert person(*ONE_GPU, "--ranks", "1", *options, *show) == "ib0 WARN RDMA <system/>\n", options
    assert alice(*ONE_GPU, "--env", "NCCL_SOCKET_IFNAME=own", *show) == "own WARN RDMA <system/>\n"
    assert alice(*ONE_GPU, "--env", "NCCL_CONF_FILE=own.conf", *show) == "WARN RDMA\n"
    # Only the host's settings bring files along.
    assert alice(*ONE_GPU, "--env", f"NCCL_TOPO_FILE={admin.home}/.nccl.conf", *show) == "ib0 WARN RDMA\n"
    assert "/libcuda.so" in load(alice, "libcuda.so.1")
    assert "NCCL_DEBUG=WARN NCCL_SOCKET_IFNAME=ib0" in doctor(admin, "--daemons")["one NCCL settings"]


def load(person, libraries, *options):
    """Returns the mappings of a job's process that has loaded them."""
    return person(*ONE_GPU, *options, "sh", "-c", f"LD_BIND_NOW=1 LD_PRELOAD='{libraries}' cat /proc/self/maps")


def verbs():
    """NCCL opens libibverbs.so (src/misc/ibvsymbols.cc), which opens the providers of /etc/libibverbs.d (rdma-core's dynamic_driver.c)."""
    fake_host.add_libcuda()
    cluster = Cluster("--gpus", "2")
    admin, alice = cluster.admin, cluster.add("alice")
    make_root("root", "sh", "cat")
    assert "libibverbs" not in load(admin, "libibverbs.so", *IMAGE)
    fake_host.add_card("mlx5_0", "mlx5_core")
    provider = next(each for pattern in ("lib*/*", "lib*") for each in Path("/usr").glob(f"{pattern}/libibverbs/libmlx5-rdmav*.so"))
    for person in (admin, alice):
        loaded = load(person, f"libibverbs.so {provider.name}", *IMAGE)
        assert "/covey/rdma/libibverbs" in loaded and "/covey/rdma/libmlx5" in loaded and "/covey/rdma/libc." not in loaded, loaded
    assert alice(*ONE_GPU, *IMAGE, "cat", "/etc/libibverbs.d/mlx5.driver") == "driver mlx5\n"
    found = doctor(admin, *IMAGE)
    assert re.match("good: .*mlx5_0.*the host's libraries", found["image's NCCL"]), found
    assert re.match("good: .*libcuda.*libibverbs", found["image's GPUs"]), found

    # An image's own library stays only if it has providers.
    fake_host.compile_library("root/usr/lib/libibverbs.so.1", "int own;")
    assert "/covey/rdma/libibverbs" in load(admin, "libibverbs.so.1", *IMAGE)
    write("root/etc/libibverbs.d/mlx5.driver", "driver mlx5\n")
    assert " /usr/lib/libibverbs" in load(admin, "libibverbs.so.1", *IMAGE)

    write("bare/bin/nothing", "")
    found = doctor(admin, "--image", "./bare")
    assert "needs libc.so.6, which the image lacks" in found["image's NCCL"] and "cannot load" in found["image's GPUs"], found
    admin("doctor", "--image", "./missing", code=1)


def tcp_warnings(person, *options):
    result = person.result(*options, "sh", "-c", ":")
    assert result.returncode == 0, result
    return re.findall(r"warning: NCCL will use TCP.*?\): (.*)", result.stderr)


def check_cause(cause, person, *options):
    found = tcp_warnings(person, *TWO_HOSTS, *options)
    assert len(found) == (2 if cause else 0) and all(cause in each for each in found), (options, found)


def efa():
    """NCCL reaches EFA only through libnccl-net.so and libfabric (aws/aws-ofi-nccl)."""
    def compile_hwloc(folder, version):
        write("versions", f"{version} {{ global: hwloc; }};")
        fake_host.compile_library(f"{folder}/libhwloc.so.99", "int hwloc(void) { return 0; }", "-Wl,--version-script=versions")

    fake_host.add_card("rdmap0", "efa")
    fake_host.add_library_folder("ofi/lib")
    make_root("root", "sh", "cat")
    cluster = Cluster("--gpus", "2", machines=2)
    admin, alice = cluster.admin, cluster.add("alice")
    check_cause("no libnccl-net.so for EFA; install aws-ofi-nccl", admin)
    compile_hwloc("efa", "HWLOC_2")
    fake_host.compile_library("efa/libfabric.so.99", "int fabric(void) { return 0; }")
    source = "int fabric(void), hwloc(void); int plugin(void) { return fabric() + hwloc(); }"
    fake_host.compile_library("ofi/lib/libnccl-net.so", source, "efa/libfabric.so.99", "efa/libhwloc.so.99", f"-Wl,-rpath,{os.getcwd()}/efa")
    write("ofi/share/aws-ofi-nccl/xml/p4d.xml", "topology\n")
    for person, options in ((alice, ["--max-restarts=0"]), (alice, IMAGE), (admin, IMAGE)):
        assert "/covey/rdma/libfabric.so.99" in load(person, "libnccl-net.so", *options)
    check_cause("", alice, *IMAGE)
    assert alice(*ONE_GPU, *IMAGE, "sh", "-c", f"cat {os.getcwd()}/ofi/share/*/xml/*") == "topology\n"
    check_cause("NCCL_NET_PLUGIN is none", alice, "--env", "NCCL_NET_PLUGIN=none")
    check_cause("the job has no", alice, "--env", f"NCCL_NET_PLUGIN={os.getcwd()}/efa/libhwloc.so.99")
    check_cause("NCCL_NET_PLUGIN is none or empty", admin, "--env", "NCCL_NET_PLUGIN=")
    for chosen, selects in (("tcp,EFA", True), ("^shm", True), ("tcp", False), ("^efa", False)):  # fabric(7)
        check_cause("" if selects else "FI_PROVIDER leaves out efa", admin, "--env", f"FI_PROVIDER={chosen}")

    # NVIDIA's images have a plugin that takes only InfiniBand and RoCE (Mellanox/nccl-rdma-sharp-plugins, src/p2p_plugin.c).
    fake_host.compile_library("root/usr/lib/libnccl-net.so", "int verbs_only;")
    assert "/covey/rdma/libfabric.so.99" in load(admin, "libnccl-net.so", *IMAGE)
    check_cause("", admin, *IMAGE)
    check_cause("libnccl-net.so does not use libfabric", admin, *IMAGE, "--env", "LD_LIBRARY_PATH=/usr/lib")
    Path("root/usr/lib/libnccl-net.so").unlink()

    compile_hwloc("root/usr/lib", "HWLOC_1")
    check_cause("needs HWLOC_2, which the image's libhwloc.so.99 lacks", admin, *IMAGE)
    assert "libnccl-net" not in load(admin, "libnccl-net.so", *IMAGE)


def tcp():
    """NCCL skips ports by the rules of its src/transport/net_ib/init.cc, and then takes TCP in silence (NVIDIA/nccl issue 941)."""
    cluster = Cluster("--gpus", "2", machines=2)
    admin, alice = cluster.admin, cluster.add("alice")
    off = ["--env", "NCCL_IB_DISABLE=1"]
    check_cause("", admin, *off)
    fake_host.add_card("mlx5_0", "mlx5_core")
    check_cause("", alice)
    check_cause("NCCL_IB_DISABLE", alice, *off)
    assert tcp_warnings(admin, *TWO_RANKS, *off) == tcp_warnings(admin, "submit", "--ranks", "2", *off) == []  # one host; no GPU
    assert len(tcp_warnings(admin, "run", "--address", cluster.daemons["one"].address, "--ranks", "4", *off)) == 2
    check_cause("NCCL_NET is Socket", admin, "--env", "NCCL_NET=Socket")
    for chosen, selects in (("mlx5", True), ("=mlx4,mlx5_0:1:0", True), ("^=mlx5", True), ("^mlx5", False), ("mlx5_0:2", False)):
        check_cause("" if selects else "NCCL_IB_HCA", admin, "--env", f"NCCL_IB_HCA={chosen}")
    write("home-admin/.nccl.conf", "NCCL_IB_DISABLE=1\n")
    check_cause("NCCL_IB_DISABLE", admin)
    write("/sys/class/infiniband/mlx5_0/ports/1/state", "1: DOWN\n")
    check_cause("no port is active", admin)
    found = doctor(admin, "--daemons")
    assert all("no port is active" in found[f"{name} NCCL{whose}"] for name in ("one", "two") for whose in ("", " for users")), found
    Path("/dev/infiniband/uverbs0").unlink()
    check_cause("modprobe ib_uverbs", admin)


def slingshot():
    """libcxi opens /dev/cxiN, and the provider takes its network and service from SLINGSHOT_ variables (fi_cxi(7))."""
    Path("/sys/class/cxi/cxi0").mkdir(parents=True)
    for name in ("cxi0", "cxi_sbl"):
        write(f"/dev/{name}", "", 0o666)
    os.environ["SLINGSHOT_VNIS"] = "234"
    cluster = Cluster("--gpus", "2", machines=2)
    admin, alice = cluster.admin, cluster.add("alice")
    assert alice("submit", "sh", "-c", "echo /dev/cxi* $SLINGSHOT_VNIS") == "/dev/cxi0 234\n"
    assert "although this one has RDMA (cxi0)" in doctor(admin, "--daemons")["one NCCL"]
    check_cause("libnccl-net.so for Slingshot", alice)
    check_cause("FI_PROVIDER leaves out cxi", admin, "--env", "FI_PROVIDER=tcp")
    Path("/dev/cxi0").chmod(0o600)
    check_cause("may not open /dev/cxi0", alice)


def main():
    fake_host.hide_hardware()
    globals()[sys.argv[1]]()


if __name__ == "__main__":
    fake_host.restart_in_mount_namespace()
    run_case(main)
