"""Tests cmake/on_demand.cmake with a library of three small modules, and its search with the symbols of the real ones.

usage: on_demand.py CMAKE COMPILER NM OBJECT...
The objects are those of covey_runtime_objects.
"""

import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
CMAKE, COMPILER, NM, *OBJECTS = sys.argv[1:]

PROJECT = """
cmake_minimum_required(VERSION 4.4)
project(consumer CXX)
add_executable(early early.cpp)  # defined before the library
target_link_libraries(early PRIVATE runtime)
add_subdirectory(library)
add_executable(plain plain.cpp)
target_link_libraries(plain PRIVATE runtime)
add_executable(unrelated plain.cpp)
add_executable(mistaken mistaken.cpp)
target_link_libraries(mistaken PRIVATE runtime)
add_executable(whole plain.cpp)
target_link_libraries(whole PRIVATE runtime_whole)
add_subdirectory(below)
cmake_language(DEFER CALL add_executable late early.cpp)
cmake_language(DEFER CALL target_link_libraries late PRIVATE runtime)
"""
BELOW = """
add_library(inner STATIC ../inner.cpp)
target_link_libraries(inner PRIVATE runtime)
add_executable(indirect ../outer.cpp)
target_link_libraries(indirect PRIVATE inner)
add_library(shared SHARED ../inner.cpp)
target_link_libraries(shared PRIVATE runtime)
add_executable(dynamic ../outer.cpp)
target_link_libraries(dynamic PRIVATE shared)
"""
LIBRARY = """
set(covey_include_dir ${CMAKE_CURRENT_SOURCE_DIR})
include("${TOP}/cmake/library.cmake")
include("${TOP}/cmake/on_demand.cmake")
file(GLOB folders RELATIVE ${covey_include_dir}/covey covey/*)
covey_folder_sources(sources ${folders})
add_library(modules OBJECT EXCLUDE_FROM_ALL ${sources})
target_include_directories(modules PRIVATE .)
target_compile_definitions(modules PRIVATE COVEY_INLINE= [[TEXT="a 'b' c"]])
set_target_properties(modules PROPERTIES POSITION_INDEPENDENT_CODE ON)
add_library(runtime STATIC EXCLUDE_FROM_ALL $<TARGET_OBJECTS:modules>)
set_target_properties(runtime PROPERTIES LINKER_LANGUAGE CXX)
if(EAGER)
  add_library(runtime_whole ALIAS runtime)
else()
  covey_compile_on_demand(modules runtime)
endif()
"""
LOW = "namespace covey::detail { struct base { static int get(); }; }\n"
HIGH = "namespace covey { int twice(); }\n"
FILES = {
    "CMakeLists.txt": PROJECT,
    "below/CMakeLists.txt": BELOW,
    "library/CMakeLists.txt": LIBRARY,
    "library/number.hpp": "constexpr int number = sizeof TEXT;\n",
    "library/covey/low/a.ipp": "#include <number.hpp>\n" + LOW + "COVEY_INLINE int covey::detail::base::get() { return number; }\n",
    "library/covey/high/a.ipp": LOW + "namespace covey {\nCOVEY_INLINE int twice() {\nreturn 2 * detail::base::get(); }\n}\n",
    "library/covey/other/a.ipp": "namespace covey {\nstruct get { int f(); };\nCOVEY_INLINE int get::f() { return 0; }\n}\n",
    "plain.cpp": "int main() { return 1; }\n",
    "early.cpp": HIGH + "int main() { return covey::twice(); }\n",
    "inner.cpp": LOW + "int inner() { return covey::detail::base::get(); }\n",
    "outer.cpp": "int inner();\nint main() { return inner(); }\n",
    "mistaken.cpp": "namespace covey { int absent(); }\nint main() { return covey::absent(); }\n",
}


class Ninja(unittest.TestCase):
    options: tuple[str, ...] = ("-GNinja",)

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.top = Path(folder.name) / "a project"
        for name, text in FILES.items():
            (self.top / name).parent.mkdir(parents=True, exist_ok=True)
            (self.top / name).write_text(text)
        self.cmake("-S.", "-Bbuild", f"-DTOP={TOP}", f"-DCMAKE_CXX_COMPILER={COMPILER}", *self.options)

    def cmake(self, *arguments, succeeds=True):
        ended = subprocess.run([CMAKE, *arguments], cwd=self.top, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        self.assertEqual(ended.returncode == 0, succeeds, ended.stdout)
        return ended.stdout

    def build(self, *targets):
        """Returns the modules that it has compiled."""
        output = self.cmake("--build", "build", "-j4", "--target", *targets)
        self.assertNotIn("undefined", output)
        return sorted(re.findall(r"compiling the module (\w+)", output))

    def status(self, program):
        return subprocess.run([self.top / "build" / program], check=False).returncode

    def test_a_program_compiles_what_it_needs_once(self):
        self.assertEqual(self.build("plain", "unrelated"), [])
        self.assertIn("covey::absent()", self.cmake("--build", "build", "--target", "mistaken", succeeds=False))
        self.assertEqual(self.build("dynamic"), ["low"])
        self.assertEqual(self.build("early", "indirect"), ["high"])
        self.assertEqual([self.status(each) for each in ("early", "below/indirect", "below/dynamic")], [16, 8, 8])
        self.assertNotRegex(self.cmake("--build", "build", "--target", "plain", "early", "indirect", "dynamic"), "Building|Linking")

        (self.top / "library/number.hpp").write_text("constexpr int number = 5;\n")
        self.assertEqual(self.build("early", "dynamic"), ["low"])
        self.assertEqual([self.status(each) for each in ("early", "below/dynamic")], [10, 5])
        self.assertEqual(self.build("whole"), ["other"])

    def test_links_at_once_share_the_work_and_survive_a_failure(self):
        source = self.top / "library/covey/low/a.ipp"
        right = source.read_text()
        source.write_text(right + "static_assert(false);\n")
        self.assertIn("static assertion failed", self.cmake("--build", "build", "--target", "shared", succeeds=False))
        self.assertFalse((self.top / "build/below/libshared.so").exists())
        source.write_text(right)
        self.assertEqual(self.build("early", "indirect", "dynamic"), ["high", "low"])
        self.assertEqual(self.status("early"), 16)

    def test_a_build_folder_follows_other_modules_and_options(self):
        self.build("plain")
        (self.top / "library/covey/high").rename(self.top / "library/covey/upper")
        self.cmake("build")
        self.assertEqual(self.build("late"), ["low", "upper"])
        self.cmake("--build", "build", "--target", "clean")
        self.build("plain")
        self.cmake("build", "-DEAGER=ON")
        self.assertEqual(self.build("late"), [])
        self.assertEqual(self.status("late"), 16)


@unittest.skipUnless(shutil.which("make"), "make is not installed")
class Make(Ninja):
    options = ("-GUnix Makefiles",)


@unittest.skipUnless(shutil.which("mold"), "mold is not installed")
class Mold(Ninja):
    options = ("-GNinja", "-DCMAKE_LINKER_TYPE=MOLD")


@unittest.skipIf("clang" in COMPILER, "Clang's link-time optimization needs further packages")
class LinkTimeOptimization(Ninja):
    options = ("-GNinja", "-DCMAKE_BUILD_TYPE=Release", "-DCMAKE_INTERPROCEDURAL_OPTIMIZATION=ON")


class Search(unittest.TestCase):
    def test_each_symbol_leads_to_its_module(self):
        self.assertTrue(OBJECTS)
        for path in map(Path, OBJECTS):
            module = path.name.removeprefix("covey_").split(".")[0]
            folder = (TOP / "include/covey" / module.replace("_impl_", "/impl/")) / ("" if "_impl_" in module else "impl")
            heads = "\n".join(line for each in folder.glob("*.ipp") for line in each.read_text().splitlines() if "COVEY_INLINE" in line)
            listing = subprocess.check_output([NM, "-C", "--defined-only", path], text=True)
            symbols = re.findall(r"^\w+ [BDRT] (.*covey::.*)", listing, re.MULTILINE)
            command = ["sh", f"{TOP}/cmake/on-demand", "patterns", "unused"]
            patterns = subprocess.check_output(command, input="\n".join(symbols), text=True).splitlines()
            self.assertTrue(symbols)
            self.assertEqual(len(patterns), 2 * len(symbols))
            missed = [each for i, each in enumerate(symbols) if not any(text in heads for text in patterns[2 * i : 2 * i + 2])]
            self.assertEqual(missed, [])


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
