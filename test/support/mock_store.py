"""An S3 bucket in memory on a loopback port, with the peculiarities of real stores as switches. It checks signatures
with code of its own. Its behaviour follows the stores' documentation and public reports, not recordings."""
import base64
import hashlib
import hmac
import http.server
import re
import threading
import time
import urllib.parse

import server as servers

BUCKET, KEY_ID, SECRET = 'bucket', 'ID', 'hush'


class MockServer(http.server.ThreadingHTTPServer):
    """Serves on a thread of its own within a `with` block."""

    def __init__(self, handler):
        super().__init__(('127.0.0.1', servers.free_port()), handler)
        self.endpoint = 'http://127.0.0.1:%d' % self.server_port
        self.lock = threading.Lock()

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *failure):
        self.shutdown()
        self.server_close()


class MockHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    disable_nagle_algorithm = True

    def handle(self):
        try:
            super().handle()
        except ConnectionError:  # weft was killed, or has hung up
            pass

    def log_message(self, *words):
        pass

    def read_body(self):
        return self.rfile.read(int(self.headers.get('content-length', 0)))

    def send_head(self, status, headers, length):
        self.send_response(status)
        for name, value in {**headers, 'content-length': length}.items():
            self.send_header(name, value)
        self.end_headers()


def error(status, code, message=''):
    return status, {}, ('<Error><Code>%s</Code><Message>%s</Message></Error>' % (code, message)).encode()


class StoreHandler(MockHandler):
    def is_signed(self, url, body):
        family, scope, names, signature = re.fullmatch(
            r'(\w+)-HMAC-SHA256 Credential=%s/(.*),SignedHeaders=(.*),Signature=(.*)' % KEY_ID,
            self.headers['authorization']).groups()
        prefix, end = {'AWS4': ('x-amz-', '/s3/aws4_request'), 'GOOG4': ('x-goog-', '/storage/goog4_request')}[family]
        lines = ['%s:%s' % (name, self.headers[name]) for name in names.split(';')]
        request = '\n'.join([self.command, url.path, url.query, *lines, '', names, hashlib.sha256(body).hexdigest()])
        text = '\n'.join([family + '-HMAC-SHA256', self.headers[prefix + 'date'], scope,
                          hashlib.sha256(request.encode()).hexdigest()])
        key = (family + self.server.secret).encode()
        for part in (*scope.split('/'), text):
            key = hmac.digest(key, part.encode(), 'sha256')
        unsigned = [name for name in self.headers if name.startswith(prefix) and name not in names.split(';')]
        return scope.endswith(end) and key.hex() == signature and not unsigned

    def list_objects(self, query):
        keys = sorted(key for key in self.server.objects
                      if key.startswith(query['prefix']) and key > query.get('start-after', ''))
        rows = ''.join('<Contents><Key>%s</Key><Size>%d</Size></Contents>' % (key, len(self.server.objects[key]))
                       for key in keys)
        return 200, {}, ('<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>' % rows).encode()

    def put_object(self, key, body):
        store = self.server
        checksum = base64.b64encode(hashlib.sha256(body).digest()).decode()
        if store.locked and self.headers.get('x-amz-checksum-sha256') != checksum:
            return error(400, 'InvalidRequest', 'Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object '
                         'requests with Object Lock parameters')
        name, value = ('x-goog-if-generation-match', '0') if store.google else ('if-none-match', '*')
        if self.headers.get(name) == value and key in store.objects and store.conditions:
            return error(412, 'PreconditionFailed')
        store.objects[key] = body
        return 200, {}, b''

    def get_object(self, key):
        if key not in self.server.objects:
            return error(404, 'NoSuchKey')
        body = self.server.objects[key]
        if 'range' not in self.headers:
            return 200, {}, body
        first, last = map(int, re.findall(r'\d+', self.headers['range']))
        part = body[first:last + 1]
        return 206, {'content-range': 'bytes %d-%d/%d' % (first, first + len(part) - 1, len(body))}, part

    def answer(self, body):
        store, url = self.server, urllib.parse.urlsplit(self.path)
        bucket, _, key = urllib.parse.unquote(url.path[1:]).partition('/')
        families = {name.split('-')[1] for name in self.headers if name.startswith(('x-amz-', 'x-goog-'))}
        if store.google and len(families) > 1:
            return error(400, 'ExcessHeaderValues', 'Requests cannot specify both x-amz and x-goog headers.')
        if not self.is_signed(url, body) or ('goog' in families and not store.google):
            return error(403, 'SignatureDoesNotMatch', 'Check your key and signing method.')
        if '/%s/' % store.region not in self.headers['authorization']:
            return error(400, 'IllegalLocationConstraintException', 'The %s location constraint is incompatible for '
                         'the region specific endpoint this request was sent to.' % store.region)
        if bucket != store.bucket:
            return error(404, 'NoSuchBucket', 'The specified bucket does not exist')
        if self.command == 'PUT':
            return self.put_object(key, body)
        if self.command == 'GET':
            return self.get_object(key) if key else self.list_objects(dict(urllib.parse.parse_qsl(url.query)))
        store.objects.pop(key, None)
        return 204, {'x-amz-delete-marker': 'true'} if store.versioned else {}, b''

    def serve(self):
        store, request = self.server, self.read_body()
        time.sleep(store.delay_s)
        with store.lock:
            status, headers, body = self.answer(request)
        if store.google:
            headers['X-GUploader-UploadID'] = 'mock'
        self.send_head(status, headers, len(body))
        self.wfile.write(body[:len(body) // 2])
        if status == 200 and self.command == 'GET' and '/data/' in self.path:
            store.flows.wait()
        self.wfile.write(body[len(body) // 2:])

    do_GET = do_PUT = do_DELETE = serve


class MockStore(MockServer):
    """While `flows` is cleared, downloads of data objects stall halfway."""

    def __init__(self, google=False, conditions=True, locked=False, versioned=False, region='us-east-1', bucket=BUCKET,
                 secret=SECRET):
        super().__init__(StoreHandler)
        self.google, self.conditions, self.locked, self.versioned = google, conditions, locked, versioned
        self.region, self.bucket, self.secret = region, bucket, secret
        self.objects = {}
        self.delay_s = 0
        self.flows = threading.Event()
        self.flows.set()
        self.url = 's3://%s/weft?region=us-east-1&endpoint=%s' % (BUCKET, self.endpoint)
        self.env = {'AWS_ACCESS_KEY_ID': KEY_ID, 'AWS_SECRET_ACCESS_KEY': SECRET, 'AWS_EC2_METADATA_DISABLED': 'true'}
