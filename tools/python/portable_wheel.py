"""Turns a wheel that was built on Debian into one for other systems: portable_wheel.py WHEEL BUILD_FOLDER OUTPUT_FOLDER

auditwheel bundles the libraries and chooses the tag. It runs a second time after the changes that it cannot make itself.
"""

import importlib.metadata
import json
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

# GCC 12 added a version of this function through which pthread_cancel can unwind. covey cancels no thread, and RHEL 9 has only the old one.
WAIT = "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE"
NEW_WAIT, OLD_WAIT = "GLIBCXX_3.4.30", "GLIBCXX_3.4.11"
OPENSSL = ("libcrypto.so.3", "libssl.so.3")
SYSTEM_LIBRARIES = "/usr/$LIB"  # the loader expands it, for example to /usr/lib64
# The headers of these packages belong to libraries that the wheel takes from the system.
SYSTEM_PACKAGES = re.compile(r"libc6|linux-libc|libstdc\+\+|libgcc|libclang|libpython|python3")


def output_of(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{command[0]} failed:\n{done.stderr}")
    return done.stdout


def repair(wheel: Path, folder: Path) -> Path:
    output_of("auditwheel", "repair", "--wheel-dir", folder, wheel)
    return max(folder.glob("*.whl"), key=lambda each: each.stat().st_mtime)


def is_elf(file: Path) -> bool:
    with file.open("rb") as opened:
        return opened.read(4) == b"\x7fELF"


def elf_hash(name: str) -> int:
    value = 0
    for byte in name.encode():
        value = (value << 4) + byte
        value = (value ^ ((value & 0xF0000000) >> 24)) & 0x0FFFFFFF
    return value


def use_old_wait(file: Path) -> None:
    """Changes the required version in place, so that it also works for a bundled library. It leaves a file that needs more of that version."""
    if re.findall(rf"(\S+)@{re.escape(NEW_WAIT)}\b", output_of("readelf", "--wide", "--dyn-syms", file)) != [WAIT]:
        return
    needs = output_of("readelf", "--wide", "--version-info", file).partition("Version needs section")[2]
    section = re.findall(r"Offset: 0x(\w+)", needs)[0]
    (entry,) = re.findall(rf"0x(\w+): +Name: {re.escape(NEW_WAIT)}\b", needs)
    at = int(section, 16) + int(entry, 16)
    data = bytearray(file.read_bytes().replace(f"{NEW_WAIT}\0".encode(), f"{OLD_WAIT}\0".encode()))
    assert struct.unpack_from("=I", data, at) == (elf_hash(NEW_WAIT),)
    struct.pack_into("=I", data, at, elf_hash(OLD_WAIT))
    file.write_bytes(data)


def restore_openssl_names(root: Path) -> None:
    """Under its usual names, the bundled OpenSSL is loaded only into a process that has none of that major version yet."""
    for library in [*root.glob("covey.libs/libssl-*"), *root.glob("covey.libs/libcrypto-*")]:
        name = re.sub(r"-\w+", "", library.name, count=1)
        output_of("patchelf", "--set-soname", name, library.rename(library.with_name(name)))
        for file in elf_files(root):
            if library.name in output_of("patchelf", "--print-needed", file).split():
                output_of("patchelf", "--replace-needed", library.name, name, file)


def prefer_system_openssl(root: Path) -> None:
    """Makes the bundled OpenSSL the programs' last choice. S3 loads the system's libcurl, which may need the system's newer OpenSSL."""
    for program in elf_files(root / "covey" / "bin"):
        bundled = output_of("patchelf", "--print-rpath", program).strip()
        if not bundled:
            continue
        # Otherwise a bundled library could load one half of OpenSSL through its own run path.
        needed = output_of("patchelf", "--print-needed", program).split()
        for name in OPENSSL:
            if name not in needed:
                output_of("patchelf", "--add-needed", name, program)
        # Deployments send the sidecar with its libraries, and the system's OpenSSL may need a newer glibc than their hosts have.
        folders = bundled if program.name == "covey-sidecar" else f"{SYSTEM_LIBRARIES}:{bundled}"
        output_of("patchelf", "--set-rpath", folders, program)  # as DT_RUNPATH, which LD_LIBRARY_PATH precedes


def elf_files(root: Path) -> list[Path]:
    return [each for each in root.rglob("*") if each.is_file() and is_elf(each)]


def packages_of_headers(build: Path) -> set[str]:
    """Returns the Debian packages whose headers were compiled in."""
    lines = output_of("ninja", "-C", build, "-t", "deps").splitlines()
    headers = {Path(each).resolve() for each in {line.strip() for line in lines} if each.startswith("/")}
    samples = {each.parts[3]: each for each in headers if each.is_relative_to("/usr/include")}
    owners = {line.partition(":")[0] for line in output_of("dpkg", "--search", *samples.values()).splitlines()}
    return {each for each in owners if not SYSTEM_PACKAGES.match(each)}


def add_licenses(info: Path, build: Path) -> None:
    folder = info / "licenses" / "bundled"
    folder.mkdir(parents=True)
    components = json.loads((info / "sboms" / "auditwheel.cdx.json").read_text())["components"]
    for package in {each["name"] for each in components if each["purl"].startswith("pkg:deb/")} | packages_of_headers(build):
        text = Path("/usr/share/doc", package, "copyright").read_text()
        (folder / package).write_text(text)
        for common in re.findall(r"/usr/share/common-licenses/[\w.-]*\w", text):
            if Path(common).is_file():
                shutil.copy(common, folder)
    nanobind = importlib.metadata.files("nanobind") or []
    shutil.copy(next(each for each in nanobind if each.name == "LICENSE").locate(), folder / "nanobind")
    # nanobind brings this library, which has its license only in its headers.
    robin_map = next(each for each in nanobind if each.name == "robin_map.h").read_text()
    (folder / "robin-map").write_text(robin_map.partition("*/")[0] + "*/\n")


def main(plain: Path, build: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        work, root = Path(temporary), Path(temporary, "root")
        with zipfile.ZipFile(repair(plain, work / "bundled")) as bundled:
            for entry in bundled.infolist():
                Path(bundled.extract(entry, root)).chmod(entry.external_attr >> 16 & 0o777)
        (info,) = root.glob("*.dist-info")
        with zipfile.ZipFile(plain) as original:
            original.extract(f"{info.name}/WHEEL", root)  # without the first tag
        restore_openssl_names(root)
        prefer_system_openssl(root)
        for file in elf_files(root):
            use_old_wait(file)
        add_licenses(info, build)
        # auditwheel reads only the names, and adds the hashes.
        (info / "RECORD").write_text("".join(f"{each.relative_to(root)},,\n" for each in root.rglob("*") if each.is_file()))
        changed = Path(shutil.make_archive(str(work / "changed"), "zip", root)).rename(work / plain.name)
        print(repair(changed, output))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
