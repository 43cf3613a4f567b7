#!/usr/bin/python3
"""testssl.sh against weft's TLS port: fails if it finds anything above "low". Takes a minute or two: `make tls-scan`.

    test/tls_scan.py [--server build/weft-server]

What concerns the certificate, which is made here and ends soon, is left out: that is its owner's.
"""
import argparse
import json
import os
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, 'support'))
import server as servers  # noqa: E402

GRAVE = ('MEDIUM', 'HIGH', 'CRITICAL', 'FATAL')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--server', default=os.path.join(servers.ROOT, 'build', 'weft-server'))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix='weft-scan-') as folder:
        def path(name):
            return os.path.join(folder, name)
        subprocess.run([os.path.join(HERE, 'certificates.sh'), folder, 'server'], check=True)
        port = servers.free_port()
        args = ['--tls-port', str(port), '--tls-cert-file', path('server.crt'), '--tls-key-file', path('server.key'),
                '--tls-ca-cert-file', path('ca.crt'), '--tls-auth-clients', 'no', '--tls-prefer-server-ciphers', 'yes']
        with servers.Server(options.server, args=args):
            subprocess.run(['testssl', '--quiet', '--color', '0', '--warnings', 'batch', '--nodns', 'none', '--ip',
                            '127.0.0.1', '--add-ca', path('ca.crt'), '--jsonfile', path('found.json'),
                            'localhost:%d' % port], stdout=subprocess.DEVNULL, check=False)
        with open(path('found.json'), encoding='utf-8') as f:
            found = json.load(f)
    grave = [x for x in found if x['severity'] in GRAVE and not x['id'].startswith('cert')]
    for x in grave:
        print('%(severity)s %(id)s: %(finding)s' % x)
    low = [x['id'] for x in found if x['severity'] == 'LOW']
    print('%d findings, %d above "low"; low: %s' % (len(found), len(grave), ', '.join(low) or 'none'))
    return 1 if grave or len(found) < 100 else 0


if __name__ == '__main__':
    sys.exit(main())
