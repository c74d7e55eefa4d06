"""Images, conda and pip through peerd's commands, on real daemons: environments.py CASE

Images are made of this machine's programs, and the only registry is one that a case starts on loopback.
"""

import hashlib
import io
import json
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import urllib.request
import zipfile
from pathlib import Path

from harness import PEERD, Process, peerd, run_case, skip, until

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())


def write(path, text, mode=0o644):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)
    Path(path).chmod(mode)


def copy_libraries(root, *files):
    listed = subprocess.run(["ldd", *files], capture_output=True, text=True, check=False).stdout
    for each in set(re.findall(r"(/\S+) \(0x", listed)):
        Path(root + each).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(each, root + each)


def make_root(root, *programs):
    Path(root, "bin").mkdir(parents=True)
    copy_libraries(root, *(shutil.copy(str(shutil.which(name)), f"{root}/bin/{name}") for name in programs))


def make_python_root(root):
    """Makes a root file system with a shell, and Debian's Python and pip."""
    make_root(root, "sh")
    standard = Path("/usr/lib", Path("/usr/bin/python3").resolve().name)
    for folder in (standard, Path("/usr/lib/python3/dist-packages/pip")):
        shutil.copytree(folder, f"{root}{folder}", ignore=shutil.ignore_patterns("test", "*.a"), ignore_dangling_symlinks=True)
    Path(root, "usr/bin").mkdir()
    shutil.copy("/usr/bin/python3", f"{root}/usr/bin/python3")
    copy_libraries(root, "/usr/bin/python3", *standard.glob("lib-dynload/*.so"))


def need(*programs):
    for name in programs:
        if not shutil.which(name):
            skip(f"it needs {name}")


def path_without(*names):
    """Returns a PATH with the system's programs, except those that begin with one of the names."""
    folder = Path("without-" + "-".join(names)).absolute()
    folder.mkdir()
    for each in {each.name: each for top in ("/bin", "/usr/bin") for each in Path(top).iterdir()}.values():
        if not each.name.startswith(names):
            (folder / each.name).symlink_to(each)
    return str(folder)


def start(*variables):
    """Starts a daemon with its own cache, and without Python or any tool that builds images."""
    if subprocess.run("bwrap --ro-bind / / true", shell=True, capture_output=True, check=False).returncode != 0:
        skip("it needs bubblewrap and user namespaces")
    here = os.getcwd()
    write("storage.conf", f'[storage]\ndriver="vfs"\ngraphroot="{here}/buildah"\nrunroot="{here}/run"\nrootless_storage_path="{here}/buildah"\n')
    peerd("keygen", "key")
    os.environ.update(COVEY_KEY_FILE=f"{here}/key", XDG_CACHE_HOME=f"{here}/cache", CONTAINERS_STORAGE_CONF=f"{here}/storage.conf")
    path = path_without("python", "pip", "buildah", "skopeo", "micromamba")
    daemon = Process("env", f"PATH={path}", f"XDG_CACHE_HOME={here}/host-cache", *variables, PEERD, "up", "--json", "--bind", "127.0.0.1:0",
                     "--state-dir", "state", "--job-lease", "60")
    os.environ["COVEY_ADDRESS"] = daemon.wait_for("up")["address"]
    peerd("submit", "true")


def submit(*arguments, command="submit", **variables):
    """Returns the job's output, and the progress of the build."""
    done = subprocess.run([PEERD, command, *arguments], env=os.environ | variables, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == 0, done
    return done.stdout, "".join(re.findall(r"^(?:image:| ) .*\n", done.stderr, re.MULTILINE))


def refused(*arguments, code=1, **variables):
    done = subprocess.run([PEERD, "submit", *arguments], env=os.environ | variables, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == code and "submitted job" not in done.stderr, done
    return done.stderr


def tar_of(files):
    """A value is a file's bytes, or a link's target."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, value in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(value, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, value
                archive.addfile(entry)
            else:
                entry.size = len(value)
                archive.addfile(entry, io.BytesIO(value))
    return packed.getvalue()


def digest_of(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def config_of(layers, architecture=ARCHITECTURE, **settings):
    rootfs = {"type": "layers", "diff_ids": list(map(digest_of, layers))}
    return json.dumps({"architecture": architecture, "os": "linux", "config": settings, "rootfs": rootfs}).encode()


def layout_of(*images):
    """Returns the files of an OCI layout with a tag for each pair of layers and configuration."""
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def blob(kind, data):
        files["blobs/" + digest_of(data).replace(":", "/")] = data
        return {"mediaType": "application/vnd.oci.image." + kind, "digest": digest_of(data), "size": len(data)}

    entries = []
    for tag, (layers, config) in enumerate(images):
        manifest = {"schemaVersion": 2, "config": blob("config.v1+json", config), "layers": [blob("layer.v1.tar", each) for each in layers]}
        entries.append(blob("manifest.v1+json", json.dumps(manifest).encode()) | {"annotations": {"org.opencontainers.image.ref.name": str(tag)}})
    return files | {"index.json": json.dumps({"schemaVersion": 2, "manifests": entries}).encode()}


def archives():
    start()
    make_root("root", "sh")
    lower = subprocess.check_output(["tar", "-c", "-C", "root", "."])
    note = tar_of({"note": b"from the image\n"})
    layers = [lower, note, tar_of({".wh.note": b""}), note]
    image = (layers, config_of(layers, Env=["KIND=saved"]))
    script = ["sh", "-c", "read line < /note; echo $line $KIND"]

    # Docker before version 25 links the layers that repeat.
    index = [{"Config": "c.json", "RepoTags": ["a:1"], "Layers": [f"{i}/layer.tar" for i in range(4)]}]
    old = {"manifest.json": json.dumps(index).encode(), "c.json": image[1], "3/layer.tar": "../1/layer.tar"}
    old |= {f"{i}/layer.tar": layers[i] for i in range(3)}
    for name, files in (("new.tar", layout_of(image)), ("two-tags.tar", layout_of(image, image)), ("old.tar", old)):
        Path(name).write_bytes(tar_of(files))
        assert submit("--image", name, *script)[0] == "from the image saved\n"
        assert submit("--image", name, *script) == ("from the image saved\n", "")
    subprocess.run(["gzip", "old.tar"], check=True)
    assert submit("--image", "old.tar.gz", *script)[0] == "from the image saved\n"
    Path("root.tar").write_bytes(lower)
    assert submit("--image", "root.tar", "sh", "-c", "echo /bin/*")[0] == "/bin/sh\n"

    for files, cause in (
        (layout_of(image, ([lower], config_of([lower]))), "has 2 images"),
        (layout_of((layers, config_of(layers, "s390x"))), "is for s390x"),
        (layout_of(image) | {"blobs/" + digest_of(note).replace(":", "/"): b"other"}, "does not match its digest"),
        (old | {"1/layer.tar": lower}, "does not match its digest"),
        (old | {"3/layer.tar": os.path.abspath("root.tar")}, "it lacks 3/layer.tar"),
        (old | {"manifest.json": json.dumps([*index, index[0] | {"Config": "d.json"}]).encode()}, "several images"),
    ):
        Path("bad.tar").write_bytes(tar_of(files))
        assert cause in refused("--image", "bad.tar", *script)
    Path("bad.tar").write_bytes(Path("new.tar").read_bytes()[:100_000])
    assert "cannot unpack the image" in refused("--image", "bad.tar", *script)
    for name in ("./missing", "missing.tar", "folder/Containerfile"):
        assert "no such file or folder" in refused("--image", name, *script)
    assert "neither a path nor a registry reference" in refused("--image", "two words", *script)


def programs():
    """The image's own programs, its directory, signals, and the host's GPU driver."""
    write("driver/libcuda.so.555.1", "the host's driver\n")
    Path("driver/libcuda.so.1").symlink_to("libcuda.so.555.1")
    write("driver/libnvidia-ml.so.1", "")
    write("driver/libother.so", "")
    write("stubs/libcuda.so.1", "a stub\n")
    write("driver/nvidia-smi", "#!/bin/sh\necho a fake GPU\n", 0o755)
    here = os.getcwd()
    start(f"LD_LIBRARY_PATH={here}/stubs:{here}/driver", f"PATH={here}/driver:/usr/bin:/bin")
    make_root("root", "sh", "sleep", "cat")
    write("root/opt/tools/real", '#!/bin/sh\necho "$PWD" "$@"\n', 0o755)
    Path("root/bin/only-here").symlink_to("/opt/tools/real")
    write("root/srv/app/main", "")
    layers = [subprocess.check_output(["tar", "-c", "-C", "root", "."])]
    Path("app.tar").write_bytes(tar_of(layout_of((layers, config_of(layers, Env=["PATH=/bin"], WorkingDir="/srv/app")))))
    image = ["--image", "app.tar"]
    write("note", "a note\n")

    assert submit(*image, "only-here", "a b")[0] == "/srv/app a b\n"
    assert submit(*image, "--files", "note", "/opt/tools/real")[0] == "/covey/work\n"
    assert submit(*image, "echo", "of this machine")[0] == "of this machine\n"
    assert "nowhere: no such program in the image or on this machine" in refused(*image, "nowhere", code=127)
    for option in ("--image", "--conda", "--pip", "--working-dir"):  # as with an unset variable
        assert option in refused(option, "", "true", code=2)
    assert submit(*image, "sh", "-c", 'echo kept > "$HOME/f"; cat "$HOME/f"')[0] == "kept\n"

    script = 'nvidia-smi; IFS=:; for d in $LD_LIBRARY_PATH; do [ -e $d/libcuda.so.1 ] && cd $d && cat libcuda.so.1 && echo *; done; :'
    assert submit(*image, "sh", "-c", script)[0] == "a fake GPU\nthe host's driver\nlibcuda.so.1 libcuda.so.555.1 libnvidia-ml.so.1\n"

    # A shell cannot trap a signal that was ignored when it started.
    graceful = ["sh", "-c", "trap 'echo drained; exit 0' TERM; echo ready; sleep 3600 & wait"]
    job = Process(PEERD, "submit", "--id", "graceful", "--stop-grace", "200", *image, *graceful)
    job.expect("(ready)")
    peerd("stop", "graceful")
    job.expect("(drained)")

    assert submit(*image, "only-here", command="run")[0] == "/srv/app\n"
    assert submit("--address", os.environ["COVEY_ADDRESS"], "-n", "1", *image, "only-here", command="run")[0] == "/srv/app\n"
    assert submit("--image", "root", "sh", "-c", "cat note > copy; echo /opt/*", command="run")[0] == "/opt/tools\n"
    assert Path("copy").read_text() == "a note\n"
    assert submit("--image", "root", "ls", "/opt", command="run")[0] == "tools\n"
    job = Process(PEERD, "run", *image, *graceful)
    job.expect("(ready)")
    job.child.send_signal(signal.SIGTERM)
    job.expect("(drained)")


def make_context(text):
    need("buildah")
    probe = "buildah info && { [ $(id -u) = 0 ] || [ $(buildah unshare grep -c . /proc/self/uid_map) -gt 1 ]; }"
    if subprocess.run(probe, shell=True, capture_output=True, check=False).returncode != 0:
        skip("buildah needs root, or uidmap and a range in /etc/subuid")
    make_root("project/root", "sh", "cat", "sleep")
    write("project/settings/a.conf", text + "\n")
    write("project/Containerfile", """FROM scratch
COPY root /
COPY settings/*.conf \\
     /etc/app/
RUN echo a step runs && printf '#!/bin/sh\\ncat /etc/app/a.conf\\n' > /tool
ENV PATH=/bin GREETING=hello
""")


def containerfile():
    start()
    make_context("one")
    image = ["--image", "project/Containerfile"]
    write("project/app", "#!/bin/sh\necho $GREETING; sh /tool\n", 0o755)
    output, progress = submit(*image, "project/app")
    assert output == "hello\none\n" and "image: building" in progress and "  a step runs\n" in progress, progress

    write("project/app", "#!/bin/sh\necho changed; sh /tool\n", 0o755)
    os.utime("project/settings/a.conf")
    no_tools = path_without("buildah", "tar")
    assert submit(*image, "project/app", PATH=no_tools) == ("changed\none\n", "")
    shutil.copytree("project", "elsewhere")
    assert submit("--image", "elsewhere", "project/app", PATH=no_tools) == ("changed\none\n", "")

    write("project/settings/a.conf", "two\n")
    assert "buildah is not in PATH; install it" in refused(*image, "project/app", PATH=no_tools)
    assert submit(*image, "project/app")[0] == "changed\ntwo\n"

    write("project/broken", "FROM scratch\nCOPY root /\nRUN echo the $((6 * 7)) cause >&2; exit 3\n")
    errors = refused("--image", "project/broken", "project/app")
    assert "the 42 cause" in errors and "cannot build" in errors, errors


def registry():
    """An image is built, pushed, pulled and run on a host that has none of it. A job keeps its image when the tag moves."""
    need("skopeo", "docker-registry")
    start()
    make_context("one")
    write("registry.yml", f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {os.getcwd()}/registry\nhttp:\n  addr: 127.0.0.1:0\n")
    server = Process("env", "OTEL_TRACES_EXPORTER=none", "docker-registry", "serve", "registry.yml")
    name = server.expect(r"listening on (127\.0\.0\.1:\d+)") + "/team/app"

    def push():
        subprocess.run(["buildah", "build", "--isolation=chroot", "--quiet", "--tag", "app", "project"], check=True, capture_output=True)
        subprocess.run(["buildah", "push", "--quiet", "--tls-verify=false", "--digestfile=digest", "app", f"docker://{name}:v1"], check=True)
        return Path("digest").read_text()

    first = push()
    output, progress = submit("--image", f"{name}:v1", "sh", "/tool")
    assert output == "one\n" and f"image: pulling {name}@{first}" in progress, progress
    assert submit("--image", f"{name}:v1", "sh", "/tool") == ("one\n", "")
    assert "manifest unknown" in refused("--image", f"{name}:v2", "sh", "/tool")
    assert "skopeo is not in PATH" in refused("--image", f"{name}:v2", "sh", "/tool", PATH=path_without("skopeo"))

    script = "sh /tool; cd $COVEY_JOB_STORAGE; [ -e again ] && exit; echo > again; until [ -e go ]; do sleep 0.1; done; exit 1"
    job = Process(PEERD, "submit", "--max-restarts", "1", "--all-starts", "--image", f"{name}:v1", "sh", "-c", script)
    marker = until(lambda: list(Path("state").rglob("again")))[0]
    write("project/settings/a.conf", "two\n")
    assert push() != first
    assert submit("--image", f"{name}:v1", "sh", "/tool")[0] == "two\n"
    marker.with_name("go").touch()
    assert job.child.wait(240) == 0 and re.findall("^(one|two)$", job.output(), re.MULTILINE) == ["one", "one"], job.output()

    write("derived/Containerfile", f"FROM {name}:v1\nRUN echo derived > /etc/app/a.conf\n")
    assert submit("--image", "derived", "sh", "/tool")[0] == "derived\n"
    subprocess.run(["skopeo", "copy", "--quiet", "--src-tls-verify=false", f"docker://{name}:v1", "docker-archive:saved.tar:app:v1"], check=True)
    assert submit("--image", "saved.tar", "sh", "/tool")[0] == "two\n"

    server.kill()
    assert submit("--image", f"{name}@{first}", "sh", "/tool") == ("one\n", "")
    output, progress = submit("--image", f"{name}:v1", "sh", "/tool")
    assert output == "two\n" and "that was pulled before" in progress, progress


def make_wheel(folder, name, value, requires=""):
    Path(folder).mkdir(parents=True, exist_ok=True)
    files = {
        f"{name}.py": f"VALUE = {value!r}\ndef main():\n    print('script', VALUE)\n",
        f"{name}-1.dist-info/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n" + (requires and f"Requires-Dist: {requires}\n"),
        f"{name}-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{name}-1.dist-info/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
        f"{name}-1.dist-info/RECORD": "",
    }
    with zipfile.ZipFile(f"{folder}/{name}-1-py3-none-any.whl", "w") as wheel:
        for path, text in files.items():
            wheel.writestr(path, text)


SERVER = """import http.server, os, upper
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(upper.VALUE.encode())
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def need_pip():
    os.environ.update(PATH=os.path.dirname(sys.executable) + ":" + os.environ["PATH"], PIP_NO_CACHE_DIR="1")
    if subprocess.run(["python3", "-m", "pip", "--version"], capture_output=True, check=False).returncode != 0:
        skip("it needs pip")


def pip():
    need_pip()
    start()
    make_wheel("project/wheels", "upper", "one", requires="lower")
    make_wheel("project/wheels", "lower", "low")
    write("project/requirements.txt", "--no-index\n-r more.txt\n")
    write("project/more.txt", "--find-links wheels\nupper  # a comment\n")
    write("train.py", "import lower, sqlite3, ssl, sys, upper\nprint(upper.VALUE, lower.VALUE, sys.base_prefix)\n")
    packages = ["--pip", "project/requirements.txt"]
    job = [*packages, "--files", "train.py", "python", "train.py"]
    output, progress = submit(*job)
    assert output == "one low /covey-env/python\n" and "Successfully installed" in progress, (output, progress)
    write("train.py", "import upper\nprint('changed', upper.VALUE)\n")
    assert submit(*job) == ("changed one\n", "")
    assert submit(*packages, "python", "train.py", command="run") == ("changed one\n", "")
    assert submit(*packages, "upper")[0] == "script one\n"
    write("run.sh", f'#!/bin/sh\nlower; touch /covey-env/f 2> /dev/null || cat "{os.getcwd()}/project/requirements.txt"\n', 0o755)
    assert submit(*packages, "./run.sh")[0] == "script low\n--no-index\n-r more.txt\n"

    write("server.py", SERVER)
    url = json.loads(peerd("deploy", "--json", "--name", "web", *packages, "--files", "server.py", "python", "server.py"))["url"]
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=200) as answer:
        assert answer.read() == b"one"
    peerd("schedule", "add", "--name", "rare", "--cron", "0 0 29 2 *", *job)

    make_wheel("project/wheels", "upper", "two")
    assert submit(*job)[0] == "changed two\n"
    assert "changed one\n" in peerd("schedule", "run", "rare")

    write("bad.txt", "--no-index\nno-such-package\n")
    errors = refused("--pip", "bad.txt", "python", "-V")
    assert "cannot install with pip" in errors and "No matching distribution found for no-such-package" in errors, errors
    write("bad.txt", "-e ./project\n")
    assert "remove -e" in refused("--pip", "bad.txt", "python", "-V")
    assert "python3 is not in PATH" in refused(*job, PATH=path_without("python"))


def pip_inputs():
    """However pip is told of a file, a change of that file installs again. No setting makes it install elsewhere."""
    need_pip()
    start()
    Path("requirements.txt").write_text("--no-index\r\n-r \u00e4.txt\r\n", encoding="utf-16")
    write("\u00e4.txt", "./my wheels/${KIND}/upper-1-py3-none-any.whl\n")
    job = ["--pip", "requirements.txt", "upper"]
    for kind, value in (("a", "one"), ("b", "two"), ("b", "three")):
        make_wheel(f"my wheels/{kind}", "upper", value)
        assert submit(*job, KIND=kind)[0] == f"script {value}\n"
    assert submit(*job, KIND="a") == ("script one\n", "")

    write("limits.txt", "upper==1\n")
    write("pip.conf", "[install]\nuser = true\n" + "".join(f"{name} = {os.getcwd()}/elsewhere\n" for name in ("target", "prefix", "root")))
    settings = {"KIND": "a", "PIP_CONSTRAINT": "limits.txt", "PIP_CONFIG_FILE": os.path.abspath("pip.conf")}
    assert submit(*job, **settings)[0] == "script one\n" and not Path("elsewhere").exists()
    write("limits.txt", "upper==2\n")
    assert "cannot install with pip" in refused(*job, **settings)
    Path("requirements.txt").write_bytes(b"\xff\xfe\x00\xdc")
    assert "not valid UTF-16" in refused(*job)


def pip_in_image():
    """pip adds to the packages of the image's own Python, which is the system's here."""
    standard = Path("/usr/lib", Path("/usr/bin/python3").resolve().name, "os.py")
    if not standard.exists() or not Path("/usr/lib/python3/dist-packages/pip").is_dir():
        skip("it needs Debian's python3 and python3-pip")
    start()
    make_root("root", "sh")
    make_wheel("wheels", "upper", "one", requires="lower")
    write("requirements.txt", "--no-index\n./${WHEELS}/upper-1-py3-none-any.whl\n")
    os.environ["WHEELS"] = "wheels"
    options = ["--image", "root", "--pip", "requirements.txt"]
    assert "the image has no python3" in refused(*options, "upper")

    shutil.rmtree("root")
    make_python_root("root")
    make_wheel(".", "lower", "of the image")
    with zipfile.ZipFile("lower-1-py3-none-any.whl") as wheel:
        wheel.extractall("root/usr/lib/python3/dist-packages")
    write("root/usr/bin/tool", "#!/usr/bin/python3\nimport upper\nprint(upper.VALUE)\n", 0o755)
    script = ["python", "-c", "import lower, sys, upper; print(upper.VALUE, lower.VALUE, sys.base_prefix)"]
    assert submit(*options, *script)[0] == "one of the image /usr\n"
    assert submit(*options, "tool") == ("one\n", "")
    assert "installing with pip" in submit(*options, "--rebuild", "upper")[1]

    # The example sends its image to a second peer, and installs from the package index.
    output = submit("-n", "2", os.path.join(os.path.dirname(PEERD), "images"), "root", command="run")[0]
    assert output.count(": 3.0 GB\n") == 2, output


def conda():
    need("micromamba")
    start()
    os.environ.update(MAMBA_ROOT_PREFIX=os.path.abspath("mamba"), CONDA_REGISTER_ENVS="false")
    make_wheel("wheels", "upper", "one")
    make_wheel("wheels", "lower", "low")
    write("environment.yml", f"""name: job
channels: [conda-forge]
dependencies:
  - python=3.12
  - pip
  - pip:
    - {os.getcwd()}/wheels/lower-1-py3-none-any.whl
variables:
  COLOR: green
""")
    write("requirements.txt", "--no-index\nwheels/upper-1-py3-none-any.whl\n")
    packages = ["--conda", "environment.yml"]
    script = ["python", "-c", "import lower, os, sys; print(lower.VALUE, sys.base_prefix, sys.version[:4], os.environ['COLOR'])"]
    expected = "low /covey-env/conda 3.12 green\n"
    assert "micromamba is not in PATH" in refused(*packages, *script, PATH=path_without("micromamba"))
    assert submit(*packages, *script)[0] == expected
    assert submit(*packages, *script) == (expected, "")
    output, progress = submit(*packages, "--pip", "requirements.txt", "sh", "-c", "upper; lower")
    assert output == "script one\nscript low\n" and "micromamba" not in progress, (output, progress)

    make_root("root", "sh")
    copy_libraries("root", "/usr/bin/python3")
    libc = next(Path("root").rglob("libc.so.6"))
    for name in ("libpthread.so.0", "libdl.so.2", "libutil.so.1", "librt.so.1"):
        shutil.copy(Path("/", libc.relative_to("root")).with_name(name), libc.parent)
    output, progress = submit("--image", "root", *packages, "--pip", "requirements.txt", *script)
    assert output == expected and "micromamba" not in progress, (output, progress)

    write("environment.yml", "channels: [conda-forge]\ndependencies: [python=1.0]\n")
    errors = refused(*packages, *script)
    assert "cannot install with micromamba" in errors and "python" in errors, errors


if __name__ == "__main__":
    run_case({each.__name__: each for each in (archives, programs, containerfile, registry, pip, pip_inputs, pip_in_image, conda)}[sys.argv[1]])
