"""The modules of the Python package keep to the layers of tools/python/layers.txt, and have no import cycle."""

import ast
import graphlib
import importlib.util
import unittest
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[2] / "tools/python"


def executed_nodes(node):
    yield node
    is_for_annotations = isinstance(node, ast.If) and ast.unparse(node.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING")
    for child in node.orelse if is_for_annotations else ast.iter_child_nodes(node):
        yield from executed_nodes(child)


def imported_names(module, text):
    package = ".".join(["covey", *module.split("/")[:-1]])
    for node in executed_nodes(ast.parse(text)):
        if isinstance(node, ast.Import):
            yield from (each.name for each in node.names)
        elif isinstance(node, ast.ImportFrom):
            origin = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{origin}.{each.name}" for each in node.names)
        elif isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("import_module", "__import__")) and node.args:
            names = [each.value for each in ast.walk(node.args[0]) if isinstance(each, ast.Constant) and isinstance(each.value, str)]
            yield from (importlib.util.resolve_name(each, package) for each in names if each.strip("."))


def module_of(name, modules):
    """Returns the module that has a dotted name, or None if that is outside the package."""
    top, *parts = name.split(".")
    paths = ("/".join(parts[:count] + last) for count in range(len(parts), -1, -1) for last in ([], ["__init__"]))
    return next((each for each in paths if each in modules), None) if top == "covey" else None


def entry_of(module):
    return "".join(module.partition("/")[:2])


def faults_of(listing, sources):
    """`sources` has the text of each module, by its path without the suffix."""
    layers: dict[str, tuple[int, str]] = {}
    faults, layer = [], (0, "")
    for line in (word for each in listing.splitlines() for word in each.partition("#")[0].split()):
        if line.startswith("["):
            layer = layer[0] + 1, line
        elif layers.setdefault(line, layer) != layer:
            faults.append(f"{line} is in two layers")
    entries = set(map(entry_of, sources))
    faults += [f"{each} needs a line in layers.txt" for each in sorted(entries - set(layers))]
    faults += [f"{each} is in layers.txt, but does not exist" for each in sorted(set(layers) - entries)]
    if faults:
        return faults
    graph = {}
    for module, text in sorted(sources.items()):
        imported = {module_of(name, sources) for name in imported_names(module, text)} - {None, module}
        graph[module] = sorted(imported)
        for other in graph[module]:
            own, others = layers[entry_of(module)], layers[entry_of(other)]
            if others > own:
                faults.append(f"{module} of {own[1]} imports {other} of the later layer {others[1]}")
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as cycle:
        faults.append("a cycle: " + " imports ".join(reversed(cycle.args[1])))
    return faults


class Order(unittest.TestCase):
    def test_the_package(self):
        package = FOLDER / "covey"
        files = [*package.rglob("*.py"), *package.rglob("*.pyi")]
        sources = {str(each.relative_to(package).with_suffix("")): each.read_text() for each in files}
        faults = faults_of((FOLDER / "layers.txt").read_text(), sources)
        self.assertFalse(faults, "\n" + "\n".join(faults))

    def test_each_form_of_import_counts(self):
        for text in ("from . import b", "from .b import x", "import covey.b", "def f():\n from covey import b", "import_module('.b')"):
            self.assertEqual(faults_of("[low]\na\n[high]\nb", {"a": text, "b": ""}), ["a of [low] imports b of the later layer [high]"])

    def test_a_cycle_in_a_folder_counts_unless_it_is_for_annotations(self):
        sources = {"f/a": "from . import b", "f/b": "if TYPE_CHECKING:\n from . import a\n"}
        self.assertEqual(faults_of("[all]\nf/", sources), [])
        sources["f/b"] += "else:\n from ..f.a import x"
        self.assertEqual(faults_of("[all]\nf/", sources), ["a cycle: f/a imports f/b imports f/a"])

    def test_the_list_is_exact(self):
        self.assertEqual(faults_of("[all]\nb", {"a": ""}), ["a needs a line in layers.txt", "b is in layers.txt, but does not exist"])


if __name__ == "__main__":
    unittest.main()
