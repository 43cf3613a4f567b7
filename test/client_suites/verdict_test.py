#!/usr/bin/python3
"""verdict.py finds unlisted failures and stale lines."""
import os
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
from harness import Suite, equal  # noqa: E402
from verdict import FAILED, PASSED, SKIPPED, compare, read_differences  # noqa: E402

suite = Suite('verdict of the client suites')


def problems(on_redis, on_weft, *patterns, reason='why', is_older=False):
    return compare({'a[1]': (on_redis, ''), 'b': (PASSED, '')},
                   {'b': (PASSED, ''), **({'a[1]': (on_weft, 'why')} if on_weft else {})},
                   dict.fromkeys(patterns, reason), is_older).problems


@suite.test
def what_only_redis_passes_must_be_listed(t):
    equal(problems(PASSED, FAILED), ['a[1]: failed: why'])
    equal(problems(PASSED, SKIPPED), ['a[1]: skipped: why'])
    equal(problems(PASSED, None), ['a[1]: not reached: '])
    equal(problems(PASSED, FAILED, 'a[1]'), [])
    equal(problems(PASSED, FAILED, 'a[*]'), [])
    equal(problems(FAILED, FAILED), [])


@suite.test
def a_line_must_still_apply(t):
    equal(problems(PASSED, PASSED, 'a[1]'), ['a[1]: it passes; remove it from differences.txt'])
    equal(problems(FAILED, FAILED, 'a[1]'), ['a[1]: differences.txt names no test that Redis passes'])
    equal(problems(SKIPPED, SKIPPED, 'a[1]'), ['a[1]: differences.txt names no test that Redis passes'])
    equal(compare({}, {}, {}).problems, ['no test passes on Redis'])
    equal(read_differences('no such suite'), {})
    equal(problems(PASSED, PASSED, 'a[1]', reason='sometimes: a race'), [])


@suite.test
def an_older_version_excuses_only_skipped_tests(t):
    verdict = compare({'a': (PASSED, ''), 'b': (PASSED, '')}, {'a': (SKIPPED, ''), 'b': (PASSED, '')}, {}, True)
    equal((verdict.total, verdict.passed, verdict.skipped, verdict.problems), (1, 1, 1, []))
    equal(problems(PASSED, FAILED, is_older=True), ['a[1]: failed: why'])
    equal(problems(PASSED, None, is_older=True), ['a[1]: not reached: '])


if __name__ == '__main__':
    suite.main()
