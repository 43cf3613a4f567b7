#!/usr/bin/python3
"""The version of weft, which src/base/version.h defines.

    tools/version.py           prints it
    tools/version.py --docs    writes it into the files that need it as plain text; then run tools/gen_kubernetes.py
    tools/version.py --check   fails while one of those has another version
"""
import argparse
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
# Each file, and the text that stands before the version in it.
COPIES = {'Dockerfile': 'image.version="', 'deploy/helm/weft/Chart.yaml': 'ersion: ',  # version and appVersion
          'docs/operate/kubernetes.md': ' weft:', 'docs/operate/upgrades.md': 'This manual describes weft '}


def version() -> str:
    header = (ROOT / 'src/base/version.h').read_text(encoding='utf-8')
    return str(re.findall(r'#define WEFT_VERSION "(.*)"', header)[0])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--docs', action='store_true')
    parser.add_argument('--check', action='store_true')
    options = parser.parse_args()
    if not options.docs and not options.check:
        print(version())
        return 0
    problems = []
    for name, before in COPIES.items():
        old = (ROOT / name).read_text(encoding='utf-8')
        new, count = re.subn(re.escape(before) + r'\d+\.\d+\.\d+', before + version(), old)
        if not count:
            problems.append(f'{name}: no version follows {before!r}')
        elif new != old and options.check:
            problems.append(f'{name}: the version is not {version()}; run tools/version.py --docs')
        elif new != old:
            (ROOT / name).write_text(new, encoding='utf-8')
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == '__main__':
    sys.exit(main())
