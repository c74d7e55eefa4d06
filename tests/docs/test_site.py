"""Tests the generators of tools/site, without MkDocs. Given a peerd, it also compares the manual's commands with that: test_site.py [PEERD]"""

import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from importlib import import_module
from pathlib import Path
from unittest import mock

TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / "docs/site"))
check_site, commands, cpp_api, pages = map(import_module, ("check_site", "commands", "cpp_api", "pages"))
PEERD = sys.argv.pop() if len(sys.argv) > 1 else ""


class Pages(unittest.TestCase):
    def test_links_lead_to_pages_of_the_site(self):
        text = "[a](apps.md#x) [`b`](../../examples/hello.cpp) [c](../../tools) [d](../code) [e](../../.ci/run) [f](https://example.org) [g](#y)"
        expected = ["apps.md#x", "../source/examples/hello.cpp.md", "../source/tools/README.md", "../source/docs/code/README.md"]
        expected += ["../source/ci/run.md", "https://example.org", "#y"]
        self.assertEqual(re.findall(r"\((.*?)\)", pages.relinked(TOP / "docs/tutorials/jobs.md", text)), expected)

    def test_code_has_no_links(self):
        text = "`[&](int)`\n```cpp\n[](auto)\n```\n"
        self.assertEqual(pages.relinked(TOP / "docs/README.md", text), text)

    def test_only_code_in_a_table_loses_its_backslashes(self):
        self.assertEqual(pages.unescaped_pipes("| `a \\| b` \\| `c` |\n`\\|`"), "| `a | b` \\| `c` |\n`\\|`")

    def test_a_link_must_stay_in_the_repository(self):
        for target in ("missing.md", "../.."):
            self.assertRaises(LookupError, pages.relinked, TOP / "docs/README.md", f"[a]({target})")

    def test_the_navigation_has_every_page_once(self):
        found = re.findall(r"[\w/-]+\.md", str(pages.navigation((TOP / "docs/README.md").read_text("utf-8"))))
        manual = [pages.address(page) for page in TOP.glob("docs/**/*.md") if pages.is_in_manual(page)]
        self.assertCountEqual([page for page in found if not page.startswith("source/")], manual)


class InFolder(unittest.TestCase):
    def folder_with(self, files):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        for name, text in files.items():
            Path(folder.name, name).parent.mkdir(parents=True, exist_ok=True)
            Path(folder.name, name).write_text(text, "utf-8")
        return Path(folder.name)


class ReferenceLinks(InFolder):
    def test_pages_with_one_name_keep_their_sections(self):
        for readme, docs in (("examples/README.md", "../docs"), ("docs/site/doxygen/README.md", "../..")):
            links = f"[a]({docs}/how-to/apps.md) [b]({docs}/reference/apps.md#x) [c]({docs}/README.md) [d]({docs}/code/apps.md)"
            top = self.folder_with({readme: f"# Title\n{links}\n"})
            command = ["awk", "-v", f"top={top}", "-v", "manual=../", "-f", TOP / "docs/site/doxygen/filter.awk", top / readme]
            found = re.findall(r'href="([^"]*)"', subprocess.check_output(command, text=True))
            self.assertEqual(found, ["../how-to/apps.html", "../reference/apps.html#x", "../index.html"])


class BuiltSite(InFolder):
    def problems(self, text):
        return list(check_site.problems(self.folder_with({"index.html": text, "a/b.html": '<h2 class="c" id="here">'})))

    def test_accepts_local_links_and_links_to_other_hosts(self):
        self.assertEqual(self.problems('<a href="a/b.html#here"><a class="x" href="https://example.org">'), [])

    def test_reports_each_kind_of_problem(self):
        self.assertIn("missing file", self.problems('<img alt="" src="c.svg">')[0])
        self.assertIn("missing anchor", self.problems('<a href="a/b.html#there">')[0])
        for tag in ('<script src="https://example.org/a.js">', '<link rel="stylesheet" href="//example.org/a.css">'):
            self.assertIn("another host", self.problems(tag)[0])
        self.assertIn("no pages", next(check_site.problems(self.folder_with({}))))


class Fields(InFolder):
    def test_lists_fields_in_their_order_and_joins_those_with_one_comment(self):
        member = """<memberdef kind="variable" prot="public" static="no"><type>int</type><name>{}</name><initializer>= 1</initializer>
            <briefdescription><para>{}</para></briefdescription><location line="{}"/></memberdef>"""
        fields = [("c", "both", 10), ("a", "a <computeroutput>T&lt;x&gt;</computeroutput> *", 8), ("b", "both", 9)]
        files = {
            "xml/index.xml": '<index><compound kind="struct" refid="s"><name>covey::s</name></compound></index>',
            "xml/s.xml": f"<doxygen><compounddef>{''.join(member.format(*field) for field in fields)}</compounddef></doxygen>",
        }
        with mock.patch.object(cpp_api, "FOLDER", self.folder_with(files)):
            entries = cpp_api.fields("covey::s", "../").split("\n\n")[1:]
            self.assertEqual(entries, ["`int a = 1`\n:   A `T<x>` \\*", "`int b = 1`, `int c = 1`\n:   Both"])
            self.assertRaises(LookupError, cpp_api.fields, "covey::t", "")


def unknown_word(top, words):
    """Returns the first subcommand or option of a command line that peerd does not have."""
    command, words = top, iter(words)
    for word in words:
        children = {child.path[-1]: child for group in command.groups.values() for child in group}
        if word == "--":
            break
        if word.startswith("-") and word not in ("-", "--help"):
            names = word.split("=")[:1] if word.startswith("--") else [f"-{letter}" for letter in word[1:]]
            found = [option for option in command.options for name in names if name in re.split("[ ,]", option.name)]
            if len(found) != len(names):
                return word
            if " " in found[-1].name and "=" not in word:
                next(words, None)
        elif word in children:
            command = children[word]
        elif children:
            return word
        elif re.search("PROGRAM|COMMAND", command.usage):
            break  # the rest belongs to that program
    return None


@unittest.skipUnless(PEERD, "needs a peerd")
class Commands(unittest.TestCase):
    def setUp(self):
        self.top = commands.read(PEERD)

    def test_the_reference_has_what_help_prints(self):
        sections = dict(re.findall(r"(?ms)^###? ([^\n]*)\n(.*?)(?=^##|\Z)", commands.markdown(self.top)))
        self.assertIn("peerd volume put", sections)
        for command in list(self.top.walk())[1:]:
            section = sections[command.name]
            section += sections["Common options"] if "#common-options" in section else ""
            printed = subprocess.check_output([PEERD, *command.path, "--help"], text=True)
            self.assertNotRegex(command.footer, r"(?m)^  --", "options were taken for the text below them")
            missing = set(re.findall(r"[A-Za-z0-9]+", printed)) - set(re.findall(r"[A-Za-z0-9]+", section))
            headings = {"Usage", "Options", "Arguments", "Subcommands", "OPTIONS", "SUBCOMMAND", "alias", "delete"}
            self.assertLessEqual(missing, headings | {"h", "help", "Print", "this", "message", "and", "exit"}, command.name)

    def test_the_manual_uses_only_commands_and_options_that_exist(self):
        self.assertEqual(unknown_word(self.top, ["submit", "--id", "a", "--cpu", "1"]), "--cpu")
        self.assertEqual(unknown_word(self.top, ["volume", "cat"]), "cat")
        checked = 0
        for page in [TOP / "README.md", *TOP.glob("docs/*/*.md")]:
            blocks = "".join(re.findall(r"(?ms)^```(?:sh|console)\n(.*?)^```", page.read_text("utf-8"))).replace("\\\n", " ")
            for line in re.findall(r"(?m)(?:^|^\w*\$ |&& |\| )peerd (.*)", blocks):
                lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
                lexer.whitespace_split = True
                words = list(lexer)
                end = next((i for i, word in enumerate(words) if word and word[0] in "&|;<>()"), None)
                with self.subTest(page=os.path.relpath(page, TOP), line=line):
                    self.assertIsNone(unknown_word(self.top, words[:end]))
                checked += 1
        self.assertGreater(checked, 100)


if __name__ == "__main__":
    unittest.main()
