"""A build that was first configured without some packages equals a new one. Usage: test_package_order.py CMAKE COMPILER"""

import difflib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
CMAKE, COMPILER = sys.argv[1:]
# While the file `hidden` exists, the compiler finds neither mold nor the static C library.
WRAPPER = f"""#!/bin/sh
if [ -e "${{0%/*}}/hidden" ]; then
    case "$*" in *-fuse-ld=mold* | *-static-pie*) exit 1 ;; esac
fi
exec '{COMPILER}' "$@"
"""
# Those that tools/demo does not install.
PACKAGES = ["CURL", "EXPAT", "LibArchive", "JPEG", "PNG", "ZLIB", "Eigen3", "Python", "Python3", "CUDAToolkit"]
# Candidates for the second compiler, which CMake then prefers to the system's.
LATE_COMPILERS = ["g++", "g++-16", "clang++-22"]


def add_programs(folder, names, text):
    for name in names:
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)


def configure(work, *options):
    """Returns the lines of the files that say what is built and tested."""
    build = work / "build"
    command = [CMAKE, "-S", TOP, "-B", build, "-G", "Ninja", f"-DCMAKE_CXX_COMPILER={work}/compiler", "--no-warn-unused-cli"]
    options += ("-DCOVEY_BUILD_BENCH=OFF", f"-DCMAKE_PROGRAM_PATH={work}")
    subprocess.run([*command, *options], check=True, stdout=subprocess.DEVNULL)
    files = [build / "build.ninja", *sorted(build.rglob("CTestTestfile.cmake"))]
    # The rule that runs CMake again lists the modules that it has read, which are more at the first time.
    return [line for file in files for line in file.read_text().splitlines() if "RERUN_CMAKE" not in line and "CMakeCache.txt" not in line]


def main(work):
    add_programs(work, ["compiler"], WRAPPER)
    (work / "hidden").touch()
    without = configure(work, *(f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in PACKAGES))

    (work / "hidden").unlink()
    add_programs(work, LATE_COMPILERS, "#!/bin/sh\necho 22\n")
    later = configure(work, "-UCMAKE_DISABLE_FIND_PACKAGE_*")
    shutil.rmtree(work / "build")
    new = configure(work)

    assert without != new, "hiding the packages has changed nothing"
    if later != new:
        sys.exit("\n".join(line[:400] for line in list(difflib.unified_diff(later, new, "configured twice", "new", n=0))[:40]))


if not shutil.which("ninja"):
    print("SKIPPED: the test of the order of packages needs ninja")
    sys.exit(77)
with tempfile.TemporaryDirectory() as temporary:
    main(Path(temporary))
