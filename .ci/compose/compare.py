"""Fails unless Roost and docker-compose print the same for each sample, and both refuse each file of refused.txt.

The arguments are the folder of samples, docker-compose and roost.
"""

import difflib
import subprocess
import sys
import tempfile
from pathlib import Path

# crates/formats/compose/tests/loader/samples.rs uses the same variables.
ENVIRONMENT = {"HOME": "/home/user", "FROM_SHELL": "shell"}


def run_both(programs, arguments, folder):
    options = {"cwd": folder, "env": ENVIRONMENT, "capture_output": True, "text": True}
    return [subprocess.run([*program, *arguments], check=False, **options) for program in programs]


def compare_sample(programs, folder):
    """Yields the problems of one sample."""
    file = folder / "arguments"
    arguments = file.read_text().split() if file.exists() else ["config"]
    for form in ("json", "yaml"):
        docker, roost = run_both(programs, [*arguments, "--format", form], folder)
        lines = [result.stdout.splitlines() for result in (docker, roost)]
        if docker.returncode or roost.returncode:
            yield f"{folder.name} is refused:\n{docker.stderr}{roost.stderr}"
        elif lines[0] != lines[1]:
            difference = difflib.unified_diff(*lines, "docker-compose", "roost", lineterm="")
            yield f"{folder.name} differs as {form}:\n" + "\n".join(difference)


def compare_refusal(programs, text):
    """Yields a problem for each program that accepts the file."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "compose.yaml").write_text(text + "\n")
        for result in run_both(programs, ["config"], folder):
            if result.returncode == 0:
                yield f"{result.args[0]} accepts:\n{text}"


def main():
    samples, programs = Path(sys.argv[1]).resolve(), [[sys.argv[2]], [sys.argv[3], "compose"]]
    folders = sorted(path for path in samples.iterdir() if path.is_dir())
    refused = [case.split("\n", 1)[1] for case in (samples / "refused.txt").read_text().split("\n=== ")[1:]]
    problems = [problem for folder in folders for problem in compare_sample(programs, folder)]
    problems += [problem for text in refused for problem in compare_refusal(programs, text)]
    print(*problems, f"{len(folders)} samples and {len(refused)} invalid files: {len(problems)} problems", sep="\n")
    sys.exit(1 if problems else 0)


main()
