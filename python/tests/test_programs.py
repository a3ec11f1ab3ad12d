"""The programs of the recipes, and those that have moved here from other libraries, print what the pages say."""

import re
from pathlib import Path

import pytest

HERE = Path(__file__).parents[1]
PROGRAMS = {
    title: (program, output)
    for page in (HERE / "recipes.md", HERE.parent / "docs/migrating.md")
    for title, program, output in re.findall(
        r"^##+ ([^\n]+)\n(?:(?!^##+ ).)*?```python\n(.*?)```\n\n```text\n(.*?)```",
        page.read_text(),
        re.DOTALL | re.MULTILINE,
    )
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


@pytest.mark.parametrize("title", PROGRAMS)
def test_a_program_prints_what_its_page_says(title, key, run_program, tmp_path):
    program, output = PROGRAMS[title]
    (tmp_path / "tkinter.py").write_text(WINDOW)  # tests have no screen
    # Only the default port is replaced: a member without `bind` still listens on all addresses.
    here = re.sub(r'key="cluster.key"(?!, bind)', 'key="cluster.key", bind=0', program)
    file = tmp_path / "program.py"
    file.write_text(here.replace('"cluster.key"', repr(str(key))))
    assert run_program(file) == output
