"""Prints the time of each test suite and its slowest tests, and then the failures, from the JUnit report of cargo-nextest.

A suite is one test program. Its time is the sum over its tests, several of which run at once.
"""

import sys
from dataclasses import dataclass
from itertools import takewhile
from xml.etree import ElementTree

# A suite shows at most this many tests, and only those that took at least this many seconds.
SLOWEST_TESTS = 3
SLOW_SECONDS = 3.0
# A failure shows this many lines from its panic onwards. CI systems often keep only the end of a log, so the first lines of all
# failures are repeated there, each with the first error of the command that it reports.
FAILURE_LINES = 15
SUMMARY_LINES = 2
# In the report of a failed command, its standard error follows this line.
STDERR_HEADING = "--- stderr"


@dataclass
class Test:
    name: str
    seconds: float
    failure: str | None


def read_test(case: ElementTree.Element) -> Test:
    failed = case.find("failure") is not None or case.find("error") is not None
    failure = case.findtext("system-err", "") if failed else None
    return Test(case.get("name", ""), float(case.get("time", "0")), failure)


def total(tests: list[Test]) -> float:
    return sum(test.seconds for test in tests)


def print_times(suites: dict[str, list[Test]]) -> None:
    everything = sum(total(tests) for tests in suites.values()) or 1.0
    print(f"\n{'seconds':>8} {'share':>6} {'tests':>6}  suite, and its slowest tests")
    for suite, tests in sorted(suites.items(), key=lambda item: total(item[1])):
        print(f"{total(tests):8.0f} {total(tests) / everything:6.0%} {len(tests):6}  {suite}")
        for test in sorted(tests, key=lambda test: -test.seconds)[:SLOWEST_TESTS]:
            if test.seconds >= SLOW_SECONDS:
                print(f"{'':22}  {test.seconds:5.0f} s {test.name}")


def print_failures(suites: dict[str, list[Test]], length: int) -> None:
    for suite, tests in suites.items():
        for test in tests:
            if test.failure is None:
                continue
            lines = test.failure.splitlines()
            start = next((index for index, line in enumerate(lines) if " panicked at " in line), -length)
            print(f"\nFAILED after {test.seconds:.0f} s: {suite} {test.name}")
            shown, rest = lines[start:][:length], lines[start:][length:]
            if STDERR_HEADING in rest:
                errors = takewhile(bool, rest[rest.index(STDERR_HEADING) + 1 :])
                shown += [line for line in errors if "error" in line.lower() or "fatal" in line.lower()][:1]
            print("\n".join(f"    {line:.300}" for line in shown))


def main() -> None:
    report = ElementTree.parse(sys.argv[1]).getroot()
    suites = {suite.get("name", ""): [read_test(case) for case in suite.iter("testcase")] for suite in report.iter("testsuite")}
    print_times(suites)
    print_failures(suites, FAILURE_LINES)
    print_failures(suites, SUMMARY_LINES)
    count = sum(len(tests) for tests in suites.values())
    failed = sum(test.failure is not None for tests in suites.values() for test in tests)
    print(f"\n{count - failed} of {count} tests passed in {float(report.get('time', '0')):.0f} s")


if __name__ == "__main__":
    main()
