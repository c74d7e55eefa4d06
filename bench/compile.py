#!/usr/bin/env python3
"""Measures the compiler's CPU time for users' files: an example, and each further callee of one signature.

It needs no build. The files and checkouts take turns, and each figure is the minimum of its runs.
"""

import argparse
import resource
import subprocess
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parent.parent
# For each kind of callee: its definition, and a call of it. N stands for its number.
CALLEES = {
    "function": ("int fN(int x) { return x + N; }\ntemplate struct covey::expose<fN>;", "covey::remote(fN, x)"),
    "lambda": ("", "covey::remote([](int y) { return y + N; }, x)"),
    "method": ("struct aN { int f(int x) { return x + N; } };", "covey::actor<aN>().call<&aN::f>(x)"),
    "map": ("", "covey::map(std::vector<int>(9, x), [](int y) { return y + N; })"),
}


def program(kind: str, count: int) -> str:
    definition, call = CALLEES[kind]
    one = f"{definition}\nauto callN(int x) {{ return {call}; }}\n"
    return "#include <covey/covey.hpp>\n" + "".join(one.replace("N", str(number)) for number in range(count))


def cpu_seconds(command: list[str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--compiler", default="c++")
    parser.add_argument("--level", default="2", help="the optimization level (default: 2)")
    parser.add_argument("--against", type=Path, help="another checkout of covey to compare with")
    parser.add_argument("--run", nargs="+", choices=["example", *CALLEES], default=["example", "function", "lambda"])
    parser.add_argument("--callees", type=int, default=200, help="how many further callees to compile (default: 200)")
    parser.add_argument("--repeat", type=int, default=3)
    options = parser.parse_args()
    if min(options.callees, options.repeat) < 1:
        parser.error("--callees and --repeat must be at least 1")
    checkouts = [TOP, options.against] if options.against else [TOP]
    command = [options.compiler, "-std=c++20", f"-O{options.level}", "-DCOVEY_COMPILED", "-DASIO_STANDALONE", "-c"]

    with tempfile.TemporaryDirectory() as folder:

        def measure(text: str) -> list[float]:
            source = Path(folder, "main.cpp")
            source.write_text(text)
            commands = [[*command, f"-I{each}/include", str(source), "-o", f"{folder}/main.o"] for each in checkouts]
            rounds = [[cpu_seconds(each) for each in commands] for _ in range(options.repeat)]
            return [min(runs) for runs in zip(*rounds, strict=True)]

        for kind in options.run:
            if kind == "example":
                name, seconds = "parameter_server.cpp", measure((TOP / "examples/parameter_server.cpp").read_text())
            else:
                pairs = zip(measure(program(kind, 1)), measure(program(kind, 1 + options.callees)), strict=True)
                name, seconds = f"a further {kind}", [(many - one) / options.callees for one, many in pairs]
            other = f", against {seconds[1]:.4f} s ({seconds[0] / seconds[1]:.2f})" if options.against else ""
            print(f"{name}: {seconds[0]:.4f} s{other}", flush=True)


if __name__ == "__main__":
    main()
