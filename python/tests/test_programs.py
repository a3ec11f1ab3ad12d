"""The programs of the recipes, and those that have moved here from other libraries, print what the pages say."""

import re

import manual
import pytest

PROGRAMS = {
    title: (program, manual.OUTPUT[f"{group}/{title}"])
    for group in ("recipe", "migrated")
    for title, program in manual.group(group).items()
}

WINDOW = """
class Tk:
    def __init__(self): self.later = []
    def after(self, _, function): self.later.append(function)
    def destroy(self): self.later.clear()
    def mainloop(self):
        while self.later: self.later.pop()()

class Label:
    def __init__(self, _, text): self.text = text
    def pack(self): pass
    def config(self, text): self.text = text
    def cget(self, _): return str(self.text)
"""


def test_each_page_has_its_programs():
    assert len(PROGRAMS) == 8
    # Tests run each program of these groups, each `GUIDE/python`, and `tutorial/watch`.
    groups = ("migrated/", "package/", "pytest/", "python-servers/", "recipe/")
    names = [name for name, language in manual.LANGUAGE.items() if language == "python"]
    others = [name for name in names if not name.startswith(groups) and not name.endswith("/python")]
    assert others == ["tutorial/watch"], "a Python example of the manual has no test"


@pytest.mark.parametrize("title", PROGRAMS)
def test_a_program_prints_what_its_page_says(title, key, run_program, tmp_path):
    program, output = PROGRAMS[title]
    (tmp_path / "tkinter.py").write_text(WINDOW)  # tests have no screen
    # Only the default port is replaced: a member without `bind` still listens on all addresses.
    here = re.sub(r'key="cluster.key"(?!, bind)', 'key="cluster.key", bind=0', program)
    file = tmp_path / "program.py"
    file.write_text(here.replace('"cluster.key"', repr(str(key))))
    assert run_program(file) == output
