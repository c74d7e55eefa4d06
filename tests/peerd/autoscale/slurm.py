"""A private Slurm controller with one node of eight CPUs. It has its own network and process namespaces, so it reaches nothing else."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness import Process, skip, until

CONFIGURATION = """\
ClusterName=covey
SlurmctldHost=localhost
SlurmUser=root
AuthType=auth/munge
AuthInfo=socket={here}/munge.socket
StateSaveLocation={here}/state
SlurmdSpoolDir={here}/spool
SlurmctldPidFile={here}/slurmctld.pid
SlurmdPidFile={here}/slurmd.pid
SlurmctldLogFile={here}/slurmctld.log
SlurmdLogFile={here}/slurmd.log
PlugStackConfig={here}/plugstack.conf
MailProg=/bin/true
MpiDefault=none
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
MessageTimeout=60
MinJobAge=3600
ReturnToService=2
NodeName=localhost NodeAddr=127.0.0.1 CPUs=8 RealMemory=8192
PartitionName=batch Nodes=ALL Default=YES State=UP
"""


def enter_namespaces():
    """Runs this script again inside them. Everything there ends with it."""
    if os.getpid() == 1:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        subprocess.run(["ip", "address", "add", "127.0.0.2/8", "dev", "lo"], check=True)  # Slurm resolves names with AI_ADDRCONFIG
        return
    os.environ["PATH"] += ":/usr/sbin"
    missing = [tool for tool in ("slurmctld", "slurmd", "sbatch", "munged", "unshare", "ip") if not shutil.which(tool)]
    if missing:
        skip(f"{', '.join(missing)} not found (Debian: slurmctld slurmd slurm-client munge iproute2)")
    unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0 or subprocess.run([*unshare, "true"], check=False).returncode != 0:
        skip("slurmd needs root, and the right to make namespaces")
    os.execvp(unshare[0], [*unshare, sys.executable, "-B", *sys.argv])


def start():
    here = Path("slurm").absolute()
    for folder in ("state", "spool"):
        (here / folder).mkdir(parents=True)
    (here / "slurm.conf").write_text(CONFIGURATION.format(here=here))
    (here / "munge.key").touch(0o600)
    (here / "munge.key").write_bytes(os.urandom(128))
    os.environ["SLURM_CONF"] = str(here / "slurm.conf")
    files = [f"--{option}={here}/munge.{name}" for option, name in
             (("socket", "socket"), ("key-file", "key"), ("pid-file", "pid"), ("seed-file", "seed"), ("log-file", "log"))]
    Process("munged", "--foreground", "--force", *files)  # --force: the folder is private, which it would refuse
    until((here / "munge.socket").exists)
    Process("slurmctld", "-D")
    Process("slurmd", "-D", "-N", "localhost")
    until(lambda: subprocess.run(["sinfo", "--noheader", "--format=%T"], capture_output=True, text=True, check=False).stdout.strip(),
          lambda state: state == "idle")


def jobs(*options):
    return subprocess.check_output(["squeue", "--noheader", "--format=%j", *options], text=True).split()
