"""Checks the installed wheel: one OpenSSL in a process, whichever module comes first, and a license for each bundled library."""

import importlib.metadata
import subprocess
import sys
from pathlib import Path

for imports in ("covey, ssl, hashlib", "hashlib, covey, ssl", "ssl, covey"):
    maps = subprocess.check_output([sys.executable, "-c", f"import {imports}; print(open('/proc/self/maps').read())"], text=True)
    files = {Path(line.split()[-1]) for line in maps.splitlines() if "/" in line}
    for library in ("libssl", "libcrypto"):
        assert len([each for each in files if each.name.startswith(library)]) == 1, (imports, files)

# A Python without a shared OpenSSL gets the wheel's.
maps = subprocess.check_output([sys.executable, "-c", "import sys; sys.modules['_ssl'] = None; import covey; print(open('/proc/self/maps').read())"], text=True)
assert "libssl.so.3" in maps, maps

contents = importlib.metadata.files("covey") or []
licenses = " ".join(each.name for each in contents if each.parent.name == "bundled")
for each in contents:
    if each.parent.name == "covey.libs":
        family = each.name.removeprefix("lib").partition(".")[0].replace("crypto", "ssl")[:4]
        assert family in licenses, (each, licenses)
for header_library in ("asio", "boost", "cereal", "cli11", "nanobind", "nlohmann", "robin-map"):
    assert header_library in licenses, (header_library, licenses)
print("ok: contents of the wheel")
