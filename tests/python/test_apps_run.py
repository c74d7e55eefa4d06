"""`app.run()`, and what is refused before anything starts."""

import sys

import covey
import pytest
from app_support import apps, bytes_in, cluster, home, own_daemon_runs  # noqa: F401
from support import run, script, started, until, write

pytestmark = pytest.mark.unsanitized


@pytest.mark.usefixtures("home")
def test_a_script_runs_its_functions_on_this_machine(tmp_path):
    write("helper.py", "def twice(number): return 2 * number")
    write("unrelated.py", "")
    write("data/words.txt", "some words")
    text = """
        import asyncio, dataclasses, os, subprocess, traceback
        import covey

        app = covey.App("here")

        @dataclasses.dataclass
        class Point:
            x: int

        class Odd(Exception):
            def __init__(self, first, second):
                super().__init__(f"{first} and {second}")

        @app.function(secrets=["WORD"], env={"PLAIN": "a=b"}, volumes={"out": "results"}, files=["data"])
        def outer(point, *, add=0):
            print("from Python")
            subprocess.run("echo from a child >&2", shell=True)
            with open("out/seen", "w") as file:
                print(os.environ["WORD"], os.environ["PLAIN"], open("data/words.txt").read(), os.path.exists("unrelated.py"), file=file)
            return Point(inner.call(point.x) + add)

        @app.function(concurrency=2)
        async def inner(number, factor=1):
            import helper
            if number < 0:
                raise Odd(number, "more")
            if number == 99:
                print("inner has", covey.RemoteFunction.__name__)
                return lambda: 0
            return helper.twice(number) * factor

        def failure(work):
            try:
                work()
            except Exception as error:
                return error

        with app.run():
            assert outer.call(Point(2), add=1) == Point(5)
            assert inner.map(range(20)) == list(range(0, 40, 2)) and inner.map([1, 2], [3, 4]) == [6, 16] and inner.map([]) == []
            assert asyncio.run(inner.call_async(4)) == inner.spawn(4).result() == asyncio.run(inner(4)) == 8
            error = failure(lambda: outer.call(Point(-1)))
            assert type(error) is Odd and str(error) == "-1 and more"
            print(error.__cause__)
            assert type(failure(lambda: inner.map([1, -1, 2]))) is Odd
            assert type(failure(lambda: inner.map([1], [1, 2]))) is ValueError
            assert "missing a required argument: 'number'" in str(failure(inner.call))
            assert "pickle" in str(failure(lambda: inner.call(99)))
        assert "inside `with app.run():`" in str(failure(lambda: inner.call(1)))
        assert covey.Volume("results").read("seen") == b"secret a=b some words False\\n"
    """
    done = script(text, WORD="secret")
    assert done.stdout.count("from Python\n") == done.stderr.count("from a child\n") == 2 and "inner has RemoteFunction" in done.stdout
    assert 'File "script.py", line 27, in inner\n    raise Odd(number, "more")' in done.stdout and "_apps" not in done.stdout
    until(lambda: not own_daemon_runs(tmp_path))
    assert script("import covey; print(covey.Volume('results').list(), covey.Secret('WORD').exists())").stdout == "['seen'] False\n"


@pytest.mark.usefixtures("cluster")
def test_a_map_spreads_over_replicas_which_end_with_their_script(tmp_path):
    text = f"""
        import os, sys, time
        import covey

        app = covey.App("spread")

        @app.function(max_replicas=2)
        def meet(number):
            open(f"{tmp_path}/{{number}}.here", "w").close()
            while not os.path.exists(f"{tmp_path}/{{1 - number}}.here"):
                time.sleep(0.02)
            return os.getpid()

        with app.run():
            print(len(set(meet.map([0, 1]))), flush=True)
            time.sleep(600)
    """
    with started(sys.executable, write("spread.py", text)) as child:
        assert child.stdout.readline() == "2\n"
        assert [name.endswith(".meet") for name in apps()] == [True]
    until(lambda: not apps())


@pytest.mark.usefixtures("cluster")
def test_a_function_does_not_call_a_deployment_in_place_of_the_scripts_other_run():
    text = """
        import covey
        front, back = covey.App("front"), covey.App("back")

        @back.function()
        def price(number):
            return 2 * number

        @front.function()
        def quote(number):
            return price.call(number)

        back.deploy() if __name__ == "__main__" else None
        with front.run():
            import pytest
            with back.run():
                assert quote(1) == 2
                pytest.raises(covey.Error, quote.call, 1).match("price belongs to another `app.run..` than its caller; put both")
            assert quote.call(1) == 2
    """
    script(text)


def plain(number):
    return number


def generator():
    yield 1


class NoMethods:
    pass


@pytest.mark.parametrize(
    ("value", "options", "cause"),
    [
        (plain, {"gpu": 1}, "there is no option 'gpu'"),
        (plain, {"gpus": 0.5}, "gpus must be an integer"),
        (plain, {"image": "python:3.12"}, "must be a covey.Image"),
        (plain, {"secrets": "TOKEN"}, "must be a list"),
        (plain, {"volumes": {"models": "/cache"}}, "maps folders to names"),
        (plain, {"env": {"N": 1}}, "env maps names"),
        (plain, {"min_replicas": 3, "max_replicas": 2}, "from 3 to 256"),
        (plain, {"idle_timeout": float("nan")}, "number of seconds"),
        (plain, {"asgi": True}, "asgi needs listen"),
        (plain, {"zone": "UTC"}, "zone needs schedule"),
        (plain, {"schedule": "@daily"}, "without arguments"),
        (plain, {"name": "a.b"}, "has letters, digits"),
        (plain, {"name": "a" * 60}, "more than 56 characters"),
        (lambda: 0, {"name": "f"}, "top level"),
        (plain, {"retry_on": OSError}, "retry_on needs retries"),
        (plain, {"timeout": 0}, "number of seconds"),
        (generator, {"schedule": 7}, "must divide a minute"),
        (abs, {}, "only what `def` or `class` defines"),
        (NoMethods, {}, "has no method"),
    ],
)
def test_a_wrong_option_is_refused_with_its_line(value, options, cause):
    with pytest.raises((TypeError, ValueError), match=rf"test_apps_run.py:{sys._getframe().f_lineno + 1}: .*{cause}"):
        covey.App("wrong").function(**options)(value)


@pytest.mark.usefixtures("home")
def test_a_replica_cancels_its_background_tasks_as_an_actor_does(tmp_path):
    script("""
        import asyncio, os
        import covey
        app, tasks = covey.App("ending"), []

        async def background(marker):
            try:
                await asyncio.sleep(600)
            finally:
                os.mkdir(marker)

        @app.function()
        async def start(marker):
            tasks.append(asyncio.create_task(background(marker)))

        with app.run():
            start.call(os.path.abspath("ended"))
    """)
    until((tmp_path / "ended").exists)


def test_the_lines_of_overlapping_calls_stay_whole():
    text = """
        import covey
        app = covey.App("lines")

        @app.function(max_replicas=2)
        def say(number):
            print(*[number] * 50)

        with app.run():
            say.map(range(100))
    """
    assert sorted(script(text).stdout.splitlines()) == sorted(" ".join([str(number)] * 50) for number in range(100))


@pytest.mark.parametrize("place", ["home", "cluster"])
def test_a_secret_from_a_variable_belongs_to_its_run(place, request, tmp_path):
    request.getfixturevalue(place)
    text = """
        import os, subprocess, sys, time
        import covey
        app, AT_IMPORT = covey.App("migrate"), os.environ.get("DATABASE_URL")

        @app.function(secrets=["DATABASE_URL"])
        def target(prints=False):
            prints and print(AT_IMPORT)
            return AT_IMPORT, os.environ["DATABASE_URL"]

        if __name__ == "__main__":
            with app.run(isolated=sys.argv[1] != "shared"):
                print(*set(target.call()), flush=True)
                if sys.argv[1] == "outer":
                    subprocess.run([sys.executable, __file__, "inner"], env=os.environ | {"DATABASE_URL": "production-url"}, check=True)
                    target.reload()
                    print(*set(target.call(prints=True)))
    """
    write("migrate.py", text)
    script("import covey; covey.Secret('DATABASE_URL').set('stored-url')")
    seen = run(sys.executable, "migrate.py", "outer", DATABASE_URL="staging-url").stdout.split()
    assert seen == ["staging-url", "production-url", *["staging-url"] * 2]
    assert run(sys.executable, "migrate.py", "plain").stdout == "stored-url\n"
    assert run(sys.executable, "migrate.py", "shared", DATABASE_URL="staging-url").stdout == "stored-url\n"
    assert not [each for each in tmp_path.glob("state/**/*") if b"staging-url" in bytes_in(each)]
