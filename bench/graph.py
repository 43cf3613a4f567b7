#!/usr/bin/env python3
"""Draws CPU per GET and SET over the number of threads, as SVG, from what `SECTIONS=shards make bench` measured.

    bench/graph.py [build/bench/shards.json [docs/internals/shards.svg]]
"""
import json
import math
import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
WIDTH, HEIGHT, LEFT, TOP, GAP = 300, 240, 50, 60, 60  # of a panel, and around it
PANELS = (('GET', 'GET P=16 '), ('SET', 'SET P=16 '))
DISTS = (('uniform', ''), ('zipf', '5 4'))  # with their dashes
FAMILIES = (('weft', 'weft', '#0072b2'), ('old', 'weft before', '#999999'), ('valkey', 'Valkey', '#d55e00'))


def text(x, y, words, anchor='middle', color='#333333', size=12):
    return '<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s" font-size="%d">%s</text>' % (
        x, y, anchor, color, size, words)


def line(points, color, dashes='', width=2):
    return '<polyline points="%s" fill="none" stroke="%s" stroke-width="%s" stroke-dasharray="%s"/>' % (
        ' '.join('%.1f,%.1f' % p for p in points), color, width, dashes)


def curve(by_server, family):
    """[(threads, ns)] of one family."""
    found = [name.rsplit(' ', 1) for name in by_server]
    return sorted((int(n), by_server['%s %s' % (name, n)]['server_cpu_ns_per_request'])
                  for name, n in found if name == family)


def step(top):
    """A round distance between grid lines: about five of them."""
    power = 10 ** math.floor(math.log10(top / 5))
    return next(power * m for m in (1, 2, 5, 10) if power * m >= top / 5)


def panel(left, title, prefix, results, top):
    grid, out = step(top), [text(left + WIDTH / 2, TOP - 10, title, size=14)]

    def y(ns):
        return TOP + HEIGHT * (1 - ns / top)
    for i in range(int(top / grid) + 1):
        out += [line([(left, y(i * grid)), (left + WIDTH, y(i * grid))], '#dddddd', width=1),
                text(left - 6, y(i * grid) + 4, '%g' % (i * grid), 'end')]
    threads = sorted({n for f, _, _ in FAMILIES for d, _ in DISTS for n, _ in curve(results[prefix + d], f)})
    places = {n: left + WIDTH * (i + 0.5) / len(threads) for i, n in enumerate(threads)}
    out += [text(places[n], TOP + HEIGHT + 18, n) for n in threads]
    for family, _, color in FAMILIES:
        for dist, dashes in DISTS:
            points = [(places[n], y(ns)) for n, ns in curve(results[prefix + dist], family)]
            if points:
                out.append(line(points, color, dashes))
                out += ['<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>' % (*p, color) for p in points]
    return out


def draw(results):
    top = 1.05 * max(m['server_cpu_ns_per_request'] for _, prefix in PANELS for dist, _ in DISTS
                     for m in results[prefix + dist].values())
    width, height = LEFT + len(PANELS) * (WIDTH + GAP), TOP + HEIGHT + 60
    out = ['<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif">' % (width, height),
           '<rect width="100%" height="100%" fill="white"/>',
           text(width / 2, 20, 'Server CPU ns per operation over threads; 50 connections, 16 in a pipeline, 64 B')]
    for i, (title, prefix) in enumerate(PANELS):
        out += panel(LEFT + i * (WIDTH + GAP), title, prefix, results, top)
    present = [(label, color) for family, label, color in FAMILIES if curve(results[PANELS[0][1] + 'uniform'], family)]
    at, y = LEFT, height - 12
    for label, color, dashes in [(label, color, '') for label, color in present] + [('Zipf 1.0', '#333333', '5 4')]:
        out += [line([(at, y - 4), (at + 24, y - 4)], color, dashes), text(at + 30, y, label, 'start')]
        at += 130
    return '\n'.join(out + ['</svg>', ''])


def main():
    source, target = (sys.argv[1:] + [os.path.join(ROOT, 'build', 'bench', 'shards.json'),
                                      os.path.join(ROOT, 'docs', 'internals', 'shards.svg')][len(sys.argv) - 1:])[:2]
    with open(source) as f:
        results = json.load(f)['results']
    with open(target, 'w') as f:
        f.write(draw(results))


if __name__ == '__main__':
    main()
