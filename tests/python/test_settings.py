"""Calls get the script's command line, library settings and log filters."""

from support import script, write


def test_a_module_parses_the_script_s_command_line():
    write("options.py", "import sys\nWORDS = sys.argv[1:]\ndef words(): return WORDS")
    done = script("""
        import sys, covey
        covey.init(1)
        covey.remote(abs).remote(1).result()
        sys.argv += ["--scale", "7"]
        import options
        assert covey.remote(options.words).remote().result() == ["--scale", "7"]
    """)
    assert not done.stderr


def test_calls_follow_the_settings_of_libraries():
    done = script("""
        import csv, decimal, sys, numpy, covey
        covey.init(1)
        @covey.remote
        def read(_=0):
            import numpy
            return str(decimal.Decimal(2) / 3), numpy.geterr(), str(numpy.ones(1) / 3), csv.field_size_limit(), sys.getrecursionlimit()
        @covey.remote
        class Reader:
            def read(self): return read()
            def set(self): decimal.getcontext().prec = 2
        actors = [Reader.options(shared=each).remote() for each in (False, True, True)]
        def check():
            assert [read.remote().result(), *read.map([0]), *(each.read.remote().result() for each in actors)] == [read()] * 5
        with numpy.errstate(all="raise"), numpy.printoptions(precision=2), decimal.localcontext() as context:
            check()
            context.prec, context.rounding = 5, decimal.ROUND_DOWN
            csv.field_size_limit(7), sys.setrecursionlimit(2000)
            check()
        check()
        actors[0].set.remote().result()
        decimal.getcontext().rounding = decimal.ROUND_DOWN
        assert actors[0].read.remote().result()[0] == "0.66"
    """)
    assert not done.stderr


def test_a_call_fails_while_its_worker_lacks_a_setting():
    done = script("""
        import os, threading, numpy, covey, pytest
        covey.init(1)
        def late(): return __import__("numpy").geterrcall()
        lock = threading.Lock()
        numpy.seterrcall(lambda *args: lock)
        for function, *args in [late], [os.mkdir, "ran"]:
            with pytest.raises(covey.Error, match="setting 'call' of numpy: it cannot be pickled"):
                covey.remote(function).remote(*args).result()
        numpy.seterrcall(None)
        assert covey.remote(late).remote().result() is None and not os.path.exists("ran")
    """)
    assert not done.stderr


def test_the_umask_and_the_temporary_folder_are_the_script_s():
    script("""
        import os, tempfile, covey
        covey.init(1)
        @covey.remote
        def create(name):
            open(name, "w").close()
            return os.stat(name).st_mode & 0o777, tempfile.gettempdir()
        for mask, name in (0o077, "a"), (0o002, "b"):
            os.umask(mask), os.mkdir(f"for {name}")
            tempfile.tempdir = os.path.abspath(f"for {name}")
            assert create.remote(name).result() == (0o666 & ~mask, tempfile.tempdir)
    """)


def test_the_filters_of_a_logger_see_each_record_once():
    done = script("""
        import logging, covey
        covey.init(1)
        logger, seen = logging.getLogger("app"), []
        def redact(record):
            seen.append(record.args)
            record.args = ("***",)
            return "noise" not in record.msg
        logger.addFilter(redact)
        log = covey.remote(lambda: [logger.warning(each, "secret") for each in ("key %s", "noise %s")])
        log.remote().result()
        logger.addHandler(logging.StreamHandler()), logging.root.addHandler(logging.StreamHandler())
        log.remote().result()
        assert seen == [("secret",)] * 4
    """)
    assert done.stderr == "key ***\n" * 3


def test_a_library_makes_its_logger_with_its_own_class():
    """As Astropy does."""
    text = """
        import logging
        class Own(logging.Logger):
            def set_up(self): self.setLevel(20)
        logging.setLoggerClass(Own)
        log = logging.getLogger("own")
        logging.setLoggerClass(logging.Logger)
        log.set_up()
        def level(): return log.level
    """
    write("library.py", text)
    script("""
        import covey, library
        covey.init(1)
        library.log.setLevel(40)
        covey.remote(abs).remote(1).result()
        assert covey.remote(library.level).remote().result() == 40
    """)
