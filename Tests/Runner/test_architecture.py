"""Checks the module structure: Sources/README.md against Package.swift, and both against the source files."""

import collections
import functools
import json
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MAX_MODULE_LINES = 13_000
MAX_FOLDER_FILES = 32


@functools.cache
def targets():
    """Returns the Swift modules below Sources by name, each as (folder, names of its dependencies)."""
    with tempfile.TemporaryDirectory() as scratch:
        command = ["env", "-u", "MILLRACE_TARGETS", "swift", "package", "dump-package", "--scratch-path", scratch]
        manifest = json.loads(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout)
    found = {}
    for target in manifest["targets"]:
        folder = ROOT / (target.get("path") or f"Sources/{target['name']}")
        if folder.is_relative_to(ROOT / "Sources") and any(folder.rglob("*.swift")):
            found[target["name"]] = folder, {it["byName"][0] for it in target["dependencies"] if "byName" in it}
    return {name: (folder, imports & found.keys()) for name, (folder, imports) in found.items()}


@functools.cache
def reachable(name):
    """Returns the modules that a module imports, directly or indirectly."""
    imports = targets()[name][1]
    return imports.union(*map(reachable, imports))


def page(path):
    return (ROOT / path).read_text()


class ArchitectureTests(unittest.TestCase):
    def test_diagram_shows_the_imports_that_no_other_import_implies(self):
        expected = {
            (name, it) for name, (_, imports) in targets().items()
            for it in imports.difference(*map(reachable, imports))}
        arrows = re.findall(r"^ +(\w+) --> (.+)$", page("Sources/README.md"), re.MULTILINE)
        self.assertEqual({(name, it) for name, imports in arrows for it in imports.split(" & ")}, expected)

    def test_table_describes_every_module(self):
        described = " ".join(re.findall(r"^\| (`.+?) \|", page("Sources/README.md"), re.MULTILINE))
        self.assertEqual([name for name in targets() if f"`{name}`" not in described], [])

    def test_modules_import_exactly_what_they_declare(self):
        # SwiftPM lets a module import any other that happens to be built already, which would bypass the layers.
        for name, (folder, declared) in targets().items():
            text = "\n".join(path.read_text() for path in folder.rglob("*.swift"))
            imported = re.findall(r"^ *(?:\w+ )?import (?:(?:enum|func|struct) )?(\w+)", text, re.MULTILINE)
            self.assertEqual(targets().keys() & set(imported), declared, name)

    def test_modules_and_folders_stay_small(self):
        for name, (folder, _) in targets().items():
            files = list(folder.rglob("*.swift"))
            lines = sum(path.read_text().count("\n") for path in files if not path.name.endswith(".pb.swift"))
            self.assertLessEqual(lines, MAX_MODULE_LINES, f"split the module {name}")
            for parent, count in collections.Counter(path.parent for path in files).items():
                self.assertLessEqual(count, MAX_FOLDER_FILES, f"add subfolders to {parent}")

    def test_files_that_enforce_invariants_exist_and_cite_them(self):
        rules = re.findall(r"^- \*\*([A-Z]\d+)\*\*(.*?)(?=^\S)", page("Tests/INVARIANTS.md"), re.MULTILINE | re.DOTALL)
        links = [(rule, path) for rule, text in rules for path in re.findall(r"\]\(\.\./(Sources/[^)]+)\)", text)]
        self.assertGreater(len(links), 100)
        self.assertEqual([it for it in links if not re.search(rf"\b{it[0]}\b", page(it[1]))], [])
