// Reads Kubernetes objects as a JSON array, and prints for each what its schema objects to: [[sentence, …], …].
//
// The schemas allow fields that they do not know, which the API server refuses. So the validator gets an object that
// notes what is read of it: what it has never looked at is unknown.
'use strict';

function watched(value, path, unread) {
  if (value === null || typeof value !== 'object') return value;
  const copy = Array.isArray(value) ? [] : {};
  for (const [key, part] of Object.entries(value)) {
    unread.add(`${path}/${key}`);
    copy[key] = watched(part, `${path}/${key}`, unread);
  }
  return new Proxy(copy, {
    get(target, key) {
      unread.delete(`${path}/${String(key)}`);
      return target[key];
    },
  });
}

async function objections(object) {
  const library = object.apiVersion.startsWith('monitoring.') ? '@kubernetes-models/prometheus-operator'
                                                              : 'kubernetes-models';
  const unread = new Set();
  try {
    const model = (await import(`${library}/${object.apiVersion}/${object.kind}`))[object.kind];
    model.prototype.validate.call(watched(object, '', unread));
  } catch (error) {
    return [error.message];
  }
  return [...unread].map(path => `${path} is unknown`);
}

const objects = JSON.parse(require('fs').readFileSync(0, 'utf8'));
Promise.all(objects.map(objections)).then((all) => console.log(JSON.stringify(all)));
