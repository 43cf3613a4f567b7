"""Container images as archives for `ctr images import`, made without a registry or a container engine."""
import hashlib
import io
import json
import os
import re
import subprocess
import tarfile

from manifests import ROOT


def architecture():
    return subprocess.check_output(['dpkg', '--print-architecture'], text=True).strip()


def archive(name, files, settings):
    """In the format of `docker save`, with one layer. `files` maps paths in the image to files or directories here."""
    layer, whole = io.BytesIO(), io.BytesIO()
    with tarfile.open(fileobj=layer, mode='w') as tar:
        for inside, outside in files.items():
            tar.add(outside, inside)
    config = {'architecture': architecture(), 'os': 'linux', 'config': settings,
              'rootfs': {'type': 'layers', 'diff_ids': ['sha256:' + hashlib.sha256(layer.getvalue()).hexdigest()]}}
    manifest = [{'Config': 'config.json', 'RepoTags': [name], 'Layers': ['layer.tar']}]
    with tarfile.open(fileobj=whole, mode='w') as tar:
        for path, data in (('layer.tar', layer.getvalue()), ('config.json', json.dumps(config).encode()),
                           ('manifest.json', json.dumps(manifest).encode())):
            member = tarfile.TarInfo(path)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    return whole.getvalue()


def weft(name, server):
    """The Dockerfile's last stage, with the files that `make image` gives it."""
    def instruction(word):
        return re.search(r'^%s (.*)' % word, stage, re.M)[1]
    subprocess.run([ROOT + '/tools/image.sh', '--root'], check=True,
                   env=dict(os.environ, IMAGE_SERVER=os.path.abspath(server)))
    with open(ROOT + '/Dockerfile') as f:
        stage = f.read().partition('\nFROM scratch\n')[2]
    root = os.path.join(ROOT, 'build', 'image', architecture(), 'root')
    return archive(name, {entry: os.path.join(root, entry) for entry in os.listdir(root)}, {
        'Env': instruction('ENV').split(), 'User': instruction('USER'), 'WorkingDir': instruction('WORKDIR'),
        'Volumes': {instruction('VOLUME'): {}}, 'Entrypoint': json.loads(instruction('ENTRYPOINT'))})


def pause(name, busybox):
    """Holds a pod's namespaces open."""
    return archive(name, {'sleep': busybox}, {'Entrypoint': ['/sleep', '2147483647']})
