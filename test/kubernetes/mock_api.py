"""As much of a Kubernetes API server as `weft-server --pre-stop` needs."""
import http.server
import json
import os
import shutil
import ssl
import subprocess
import tempfile
import threading

from server import ROOT


def statefulset(replicas):
    """Its scale. As from a real API server, a 0 is left out, and the status has another number."""
    return 200, json.dumps({'kind': 'Scale', 'status': {'replicas': 9},
                            'spec': {'replicas': replicas} if replicas else {}})


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append((self.path, self.headers['Authorization']))
        status, body = self.server.response
        self.send_response(status)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class Api(http.server.HTTPServer):
    """Answers each request with `response`, a status and a body. A pod finds it by `variables`, and its service account
    in the directory `account`."""

    def __init__(self):
        super().__init__(('127.0.0.1', 0), Handler)
        self.account, self.requests, self.response = tempfile.mkdtemp(), [], (404, '{}')
        self.variables = {'KUBERNETES_SERVICE_HOST': '127.0.0.1', 'KUBERNETES_SERVICE_PORT': str(self.server_port)}
        self.put('namespace', 'shop')
        self.put('token', 'the-token\n')
        subprocess.run([os.path.join(ROOT, 'test', 'certificates.sh'), self.account, 'api'], check=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.account + '/api.crt', self.account + '/api.key')
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def put(self, name, text):
        with open(os.path.join(self.account, name), 'w') as f:
            f.write(text)

    def close(self):
        self.shutdown()
        self.server_close()
        shutil.rmtree(self.account)
