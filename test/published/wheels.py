"""Packs every distribution of the running conda environment as a wheel, for the test's Python index."""

import importlib.metadata
import os
import platform
import re
import subprocess
import sys
import zipfile


def libraries_of(file):
    """The environment's shared libraries that an extension module loads. It looks for them in the environment's `lib`."""
    listing = subprocess.run(["ldd", file], capture_output=True, text=True).stdout
    return {found for found in re.findall(r"=> (\S+)", listing) if found.startswith(sys.prefix)}


def pack(distribution, folder):
    stem = re.sub(r"[-.]", "_", distribution.name) + "-" + distribution.version
    names = [str(file) for file in distribution.files if not re.search(r"^\.\./|\.pyc$|direct_url\.json$", str(file))]
    files = {name: str(distribution.locate_file(name)) for name in names}
    files = {name: source for name, source in files.items() if os.path.isfile(source)}
    modules = [source for source in files.values() if source.endswith(".so")]
    for module in modules:
        files.update({f"{stem}.data/data/lib/{os.path.basename(each)}": each for each in libraries_of(module)})
    python = "cp%d%d" % sys.version_info[:2]
    tag = f"{python}-{python}-linux_{platform.machine()}" if modules else "py3-none-any"
    with zipfile.ZipFile(f"{folder}/{stem}-{tag}.whl", "w", strict_timestamps=False) as wheel:
        for name, source in files.items():
            if name.endswith(".dist-info/RECORD"):
                wheel.writestr(name, "".join(f"{each},,\n" for each in files))
            else:
                wheel.write(source, name)


staged = sys.argv[1] + ".part"
os.makedirs(staged, exist_ok=True)
for each in importlib.metadata.distributions():
    if each.files:
        pack(each, staged)
os.rename(staged, sys.argv[1])
