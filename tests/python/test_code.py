"""A worker runs the caller's code, or is not used."""

import os
import socket
import subprocess
import sys

from lazy_pytest import pytest
from support import LIMIT_S, script, started, write


def test_a_worker_keeps_what_a_function_assigns_from_the_first_call():
    script("""
        import covey
        covey.init(1)
        first = second = 0

        @covey.remote
        def count():
            global first
            first += 1
            return first

        def plain():
            global second
            second += 1
            return second

        assert [count.remote().result() for _ in range(4)] == [1, 2, 3, 4]
        with covey.Executor() as executor:
            assert [executor.submit(plain).result() for _ in range(4)] == [1, 2, 3, 4]
    """)


def test_a_function_sees_the_current_values_of_its_variables():
    done = script("""
        import covey
        covey.init(1)
        factor, table = 2, [1]

        def helper(x):
            return x

        @covey.remote
        def scaled(x):
            return helper(x) * factor

        @covey.remote
        def total():
            return sum(table)

        def closures():
            offset = 0
            shifted = covey.remote(lambda: offset)
            for offset in range(3):
                assert [shifted.remote().result() for _ in range(3)] == [offset] * 3

        for factor in range(4):
            table.append(factor)
            assert [(scaled.remote(1).result(), total.remote().result()) for _ in range(3)] == [(factor, sum(table))] * 3
        def helper(x):
            return -x
        assert scaled.remote(1).result() == -3
        closures()
        sizes = covey.remote(lambda x: table.append(x) or len(table)).map(range(5))
        assert sorted(sizes) == [len(table) + each for each in range(1, 6)]  # the calls of a map start in any order
    """)
    assert not done.stderr


def test_a_function_is_sent_once():
    script("""
        import covey, cloudpickle
        covey.init(1)
        TEXT = "x" * 100_000
        sizes, dump = [], cloudpickle.Pickler.dump
        cloudpickle.Pickler.dump = lambda self, value: (sizes.append(1), dump(self, value))
        length = covey.remote(lambda i: len(TEXT) + i)
        assert covey.get([length.remote(i) for i in range(100)]) == list(range(100_000, 100_100))
        assert len(sizes) == 1, sizes
    """)


def test_a_reloaded_module_is_reloaded_in_the_workers_and_an_edited_one_refused():
    write("library.py", "def version(): return 1")
    write("other.py", "def version(): return 1")
    done = script("""
        import importlib, time, covey, library
        executor = covey.Executor(1)
        print(executor.submit(library.version).result())
        open("library.py", "w").write("def version(): return 22")
        importlib.reload(library)
        print(executor.submit(library.version).result())
        import other
        time.sleep(0.05)
        open("other.py", "w").write("def version(): return 333")
        print(executor.submit(other.version).exception())
    """)
    assert done.stdout.startswith("1\n22\nbuilds do not match") and "other was edited" in done.stdout


def job_by_hand(driver, *workers):
    """Each worker is a folder to start in, and a command. Returns the driver's output and errors."""
    # On 127.0.0.1, another process could take the port before the driver does.
    with socket.create_server((f"127.77.{os.getpid() >> 8 & 255}.{os.getpid() & 255}", 0)) as free:
        address = "{}:{}".format(*free.getsockname())
    serving = os.environ | {"COVEY_ROLE": "serve", "COVEY_JOIN": address}
    main = os.environ | {"COVEY_BIND": address, "COVEY_PEERS": str(1 + len(workers))}
    children = [subprocess.Popen(command, cwd=folder, env=serving | {"COVEY_NAME": folder}) for folder, command in workers]
    try:
        with started(sys.executable, write("driver/script.py", driver), env=main, stderr=subprocess.PIPE) as child:
            output, errors = child.communicate(timeout=LIMIT_S)
            print(errors, file=sys.stderr)
            return output, errors
    finally:
        for each in children:
            each.kill()
            each.wait()


WORKER = [sys.executable, "-c", "import covey"]
USES_LIBRARY = """
    import covey, library

    @covey.remote
    class Actor:
        def version(self):
            return library.version()

    @covey.remote
    def items():
        yield library.version()

    try:
        actors = [Actor.remote() for _ in range(6)]
        calls = [covey.remote(library.version).remote() for _ in range(100)] + [each.version.remote() for each in actors]
        print({*covey.get(calls), *(next(items.remote()) for _ in range(6))})
    except covey.Error as error:
        print(error.code, error)
"""


@pytest.mark.parametrize("has_good_worker", [True, False])
def test_a_worker_with_another_indirect_import_is_not_used(has_good_worker):
    for folder, version in (("driver", 1), ("good", 1), ("stale", 0)):
        write(f"{folder}/library.py", "import inner\ndef version(): return inner.VERSION")
        write(f"{folder}/inner.py", f"VERSION = {version}")
    output, errors = job_by_hand(USES_LIBRARY, ("stale", WORKER), *[("good", WORKER)] * has_good_worker)
    if has_good_worker:
        assert output == "{1}\n" and "other peers than stale: its module inner" in errors
    else:
        assert output.startswith("build_mismatch") and "stale: its module inner" in output


def test_the_result_of_a_late_import_of_other_code_is_not_used():
    write("driver/inner.py", "VERSION = 1")
    write("stale/inner.py", "VERSION = 0")
    driver = "import covey, inner\nprint(covey.remote(lambda: __import__('inner').VERSION).remote().exception())"
    assert "is not used, because its module inner" in job_by_hand(driver, ("stale", WORKER))[0]


@pytest.mark.parametrize("has_good_worker", [True, False])
def test_a_worker_with_another_python_is_not_used(has_good_worker):
    """A wheel serves one minor version, so the worker only claims another."""
    write("other/sitecustomize.py", "import sys\nsys.implementation.cache_tag = 'cpython-399'")
    os.mkdir("good")
    other = ["env", f"PYTHONPATH=.:{os.environ.get('PYTHONPATH', '')}", *WORKER]
    driver = "import os, covey\nprint(set(covey.remote(lambda _: os.path.basename(os.getcwd())).map(range(100))))"
    output, errors = job_by_hand(driver, ("other", other), *[("good", WORKER)] * has_good_worker)
    assert "other has cpython-399" in errors and output == ("{'good'}\n" if has_good_worker else "")


@pytest.mark.unsanitized
def test_another_installation_of_the_same_python_is_used():
    folder = os.path.dirname(os.path.dirname(sys.modules["covey"].__file__ or ""))
    os.mkdir("site-packages")
    for name in (each for each in os.listdir(folder) if each.startswith("covey")):
        os.symlink(f"{folder}/{name}", f"site-packages/{name}")
    os.symlink(os.path.dirname(sys.modules["cloudpickle"].__file__ or ""), "site-packages/cloudpickle")
    driver = "import sys, covey\nprint(covey.remote(lambda: sys.executable).remote().result())"
    assert job_by_hand(driver, ("site-packages", ["/usr/bin/python3", "-c", "import covey"]))[0] == "/usr/bin/python3\n"


def test_a_dropped_function_frees_what_it_has_captured():
    script("""
        import gc, os, sys, time, covey
        covey.init(1)
        class Model:
            def pid(self):
                return os.getpid()
        def use(data):
            model = covey.remote(Model).remote()
            class Client:
                def pid(self):
                    return data and model.pid.remote().result()
            for function in (lambda data=data: len(data), lambda: len(data), lambda: model.pid.remote().result(), lambda: Client().pid(), Client):
                remote = covey.remote(function) if function is not Client else covey.remote(os.getpid)
                covey.get([each for _ in range(3) for each in (executor.submit(function), remote.remote())])
            return covey.remote(Client).remote().pid.remote().result()
        executor = covey.Executor()
        for data in (os.urandom(100), bytearray(100)):
            references, pid = sys.getrefcount(data), use(data)
            while os.path.exists(f"/proc/{pid}") or sys.getrefcount(data) > references:
                gc.collect()
                time.sleep(0.2)
    """)
