"""What a script changes in another module does not reach the workers, which is reported."""

from lazy_pytest import pytest
from support import script, write

CONFIG = """
    import os
    RATE: float = 0.1
    FOLDER = None
    SIZES = {"batch": 8}
    PID = os.getpid()
    _model, _cache = None, {}
    _loaded = None

    def configure(folder):
        global FOLDER
        FOLDER = folder

    def scale(x):
        return x * RATE * SIZES["batch"], FOLDER

    def load(_):
        global _loaded
        _loaded = _loaded or "model"
        _cache[PID] = _loaded
        return _loaded
"""
READER = "import config\nclass Reader:\n    def read(self): return config.scale(1)"


@pytest.mark.parametrize(
    ("name", "lines"),
    [
        ("RATE", "config.RATE = 0.5; covey.remote(lambda: config.RATE).remote().result()"),
        ("RATE", "f = covey.remote(config.scale); f.remote(1).result(); config.RATE = 0.5; f.remote(1).result(); f.remote(2).result()"),
        ("FOLDER", "config.configure('data'); list(covey.Executor().map(functools.partial(config.scale), range(4)))"),
        ("SIZES", "config.SIZES['batch'] = 2; covey.remote(reader.Reader).remote().read.remote().result()"),
        ("RATE", "config.RATE = 0.5; list(covey.remote(lambda: (yield config.RATE)).remote())"),
    ],
    ids=["attribute", "later", "setter", "item", "generator"],
)
def test_a_changed_constant_of_another_module_is_reported(name, lines):
    write("config.py", CONFIG)
    write("reader.py", READER)
    done = script(f"import functools, config, reader, covey\ncovey.init(1)\n{lines}")
    assert f"script.py:3: RuntimeWarning: this process has changed config.{name}, but" in done.stderr
    assert done.stderr.count("Warning") == 1


@pytest.mark.parametrize(
    "body",
    [
        "import settings.config; return settings.config.RATE",
        "import settings.config as given; return given.RATE",
        "from settings import config; return [config.RATE for _ in 'x']",
        "from settings.config import PID, RATE; return RATE",
        "from settings.config import scale; return scale(1)",
        "from settings import relative; return relative()",
    ],
)
def test_an_import_inside_the_function_is_followed(body):
    write("settings/__init__.py", "def relative():\n    from . import config\n    return config.RATE")
    write("settings/config.py", CONFIG)
    done = script(f"""
        import covey
        covey.init(1)
        @covey.remote
        def read(): {body}
        read.remote().result()
        import settings.config
        settings.config.RATE = 0.5
        read.remote().result()
    """)
    assert "this process has changed settings.config.RATE, but" in done.stderr


def test_a_module_of_an_enclosing_function_is_followed():
    write("config.py", CONFIG)
    done = script("""
        import covey
        def main():
            import config
            config.RATE = 0.5
            covey.remote(lambda: config.RATE).remote().result()
        covey.init(1)
        main()
    """)
    assert "this process has changed config.RATE, but" in done.stderr


def test_what_workers_set_or_do_not_read_is_not_reported():
    write("config.py", CONFIG)
    write("plugins.py", "NAMES = ['first']\nLEVEL = 1\nNAMES.append('second')\nif NAMES: LEVEL = 2\ndef names(): return NAMES, LEVEL")
    done = script("""
        import config, plugins, covey
        covey.init(1)
        config.load(0)
        config.configure("data")
        assert covey.remote(config.load).remote(0).result() == "model"
        assert covey.remote(plugins.names).remote().result() == (["first", "second"], 2)
        assert covey.remote(lambda: (config.configure("data"), config.scale(0))).remote().result() == (None, (0, "data"))
        with covey.Executor(initializer=config.configure, initargs=("data",)) as executor:
            assert executor.submit(config.scale, 0).result() == (0, "data")
    """)
    assert "changed config" not in done.stderr and "changed plugins" not in done.stderr
