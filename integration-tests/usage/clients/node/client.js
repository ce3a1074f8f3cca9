// The official Node client, as its users call it. tests/suite/clients.rs starts the server, and a pod `p` on a
// fake kubelet.
'use strict';

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { subscribe } = require('node:diagnostics_channel');
const { EventEmitter, on, once } = require('node:events');
const { createServer } = require('node:net');
const { PassThrough, Readable } = require('node:stream');
const { buffer, text } = require('node:stream/consumers');
const { test } = require('node:test');
const k8s = require('@kubernetes/client-node');

const config = new k8s.KubeConfig();
config.loadFromDefault();
const core = config.makeApiClient(k8s.CoreV1Api);
const objects = k8s.KubernetesObjectApi.makeApiClient(config);
const namespace = 'default';
const MAPS = '/api/v1/namespaces/default/configmaps';

const create = (name, labels, data) =>
  core.createNamespacedConfigMap({ namespace, body: { metadata: { name, labels }, data } });
const patch = (name, body, strategy, more) =>
  core.patchNamespacedConfigMap({ name, namespace, body, ...more }, k8s.setHeaderOptions('Content-Type', strategy));
const status = (code, reason) => (error) => {
  assert.deepEqual([error.code, JSON.parse(error.body).reason], [code, reason]);
  return true;
};

/** Returns a function that adds to a queue, and one that waits for the oldest entry. */
function queue() {
  const emitter = new EventEmitter();
  const entries = on(emitter, 'entry');
  return [(...entry) => emitter.emit('entry', ...entry), async () => (await entries.next()).value];
}

test('connects with HTTP/2 and a client certificate', async () => {
  const protocols = new Set();
  subscribe('undici:client:connected', ({ socket }) => protocols.add(socket.alpnProtocol));
  const review = await config.makeApiClient(k8s.AuthenticationV1Api).createSelfSubjectReview({ body: {} });
  assert.match(review.status.userInfo.extra['authentication.kubernetes.io/credential-id'][0], /^X509SHA256=/);
  assert.deepEqual([...protocols], ['h2']);
});

test('creates, replaces and deletes', async () => {
  const name = 'crud';
  const made = await create(name, {}, { text: 'ü<😀>\u2028' });
  assert.ok(made.metadata.creationTimestamp.getTime() > 0);
  await assert.rejects(create(name), status(409, 'AlreadyExists'));
  await assert.rejects(create('No Name'), status(422, 'Invalid'));
  // The client sends the times back with milliseconds.
  const body = { ...made, data: { ...made.data, more: 'x' } };
  const replaced = await core.replaceNamespacedConfigMap({ name, namespace, body });
  assert.deepEqual([replaced.data, replaced.metadata.creationTimestamp], [body.data, made.metadata.creationTimestamp]);
  await assert.rejects(core.replaceNamespacedConfigMap({ name, namespace, body }), status(409, 'Conflict'));
  const remove = (uid) => core.deleteNamespacedConfigMap({ name, namespace, body: { preconditions: { uid } } });
  await assert.rejects(remove('other'), status(409, 'Conflict'));
  assert.equal((await remove(made.metadata.uid)).status, 'Success');
  await assert.rejects(core.readNamespacedConfigMap({ name, namespace }), status(404, 'NotFound'));
});

test('renews a lease with microseconds', async () => {
  const leases = config.makeApiClient(k8s.CoordinationV1Api);
  const body = { metadata: { name: 'lease' }, spec: { renewTime: new k8s.V1MicroTime('2030-01-02T03:04:05.678Z') } };
  const made = await leases.createNamespacedLease({ namespace, body });
  assert.equal(new Date(made.spec.renewTime).getTime(), body.spec.renewTime.getTime());
});

test('sends each type of patch', async () => {
  const name = 'patched';
  const { JsonPatch, MergePatch, StrategicMergePatch, ServerSideApply } = k8s.PatchStrategy;
  await create(name, {}, { a: '1' });
  assert.deepEqual((await patch(name, [{ op: 'add', path: '/data/b', value: '2' }], JsonPatch)).data, {
    a: '1',
    b: '2',
  });
  assert.deepEqual((await patch(name, { data: { a: null } }, MergePatch)).data, { b: '2' });
  assert.deepEqual((await patch(name, { data: { $patch: 'replace', c: '3' } }, StrategicMergePatch)).data, { c: '3' });
  const applied = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace }, data: { c: '4' } };
  const apply = (force) => objects.patch(applied, undefined, undefined, 'applier', force, ServerSideApply);
  await assert.rejects(apply(false), status(409, 'Conflict'));
  const { data, metadata } = await apply(true);
  assert.deepEqual([data, metadata.managedFields[0].manager], [{ c: '4' }, 'applier']);
});

test('lists in compressed pages', async () => {
  const data = { large: randomBytes(100_000).toString('hex') };
  await Promise.all(['page-a', 'page-b', 'page-c'].map((name) => create(name, { paged: 'yes' }, data)));
  const page = (_continue) =>
    core.listNamespacedConfigMap({ namespace, labelSelector: 'paged in (yes)', limit: 2, _continue });
  const first = await page();
  const items = [...first.items, ...(await page(first.metadata._continue)).items];
  assert.deepEqual(
    items.map((item) => item.metadata.name),
    ['page-a', 'page-b', 'page-c'],
  );
  assert.ok(items.every((item) => item.data.large === data.large));
});

test('finds a custom resource by discovery', async () => {
  const schema = { type: 'object', x_kubernetes_preserve_unknown_fields: true };
  const spec = {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: schema } }],
  };
  const definitions = config.makeApiClient(k8s.ApiextensionsV1Api);
  await definitions.createCustomResourceDefinition({ body: { metadata: { name: 'widgets.example.com' }, spec } });
  const isServed = () =>
    objects.list('example.com/v1', 'Widget', namespace).then(
      () => true,
      () => false,
    );
  while (!(await isServed()));
  const widget = {
    apiVersion: 'example.com/v1',
    kind: 'Widget',
    metadata: { name: 'w', namespace },
    spec: { size: 1.5 },
  };
  await objects.create(widget);
  assert.deepEqual((await objects.read(widget)).spec, widget.spec);
});

test('a watch ends at its timeout', async () => {
  const { metadata } = await create('watched');
  await patch('watched', { data: { a: '1' } }, k8s.PatchStrategy.MergePatch);
  const [push, next] = queue();
  const query = {
    resourceVersion: metadata.resourceVersion,
    fieldSelector: 'metadata.name=watched',
    timeoutSeconds: 2,
  };
  await new k8s.Watch(config).watch(
    MAPS,
    query,
    (type, map) => push(type, map.data),
    (error) => push('end', error),
  );
  assert.deepEqual(
    [await next(), await next()],
    [
      ['MODIFIED', { a: '1' }],
      ['end', null],
    ],
  );
});

test('an informer follows a selector', async (t) => {
  const labelSelector = 'informed=yes';
  await create('listed', { informed: 'yes' });
  const informer = k8s.makeInformer(
    config,
    MAPS,
    () => core.listNamespacedConfigMap({ namespace, labelSelector }),
    labelSelector,
  );
  const [push, next] = queue();
  for (const verb of ['add', 'update', 'delete', 'error'])
    informer.on(verb, (map) => push(verb, map.metadata?.name ?? map));
  await informer.start();
  t.after(() => informer.stop());
  await create('ignored');
  await create('later', { informed: 'yes' });
  await patch('later', { data: { a: '1' } }, k8s.PatchStrategy.MergePatch);
  await patch('listed', { metadata: { labels: null } }, k8s.PatchStrategy.MergePatch);
  for (const event of [
    ['add', 'listed'],
    ['add', 'later'],
    ['update', 'later'],
    ['delete', 'listed'],
  ]) {
    assert.deepEqual(await next(), event);
  }
  assert.deepEqual(
    informer.list().map((map) => map.data),
    [{ a: '1' }],
  );
});

test('reads and follows logs', async () => {
  assert.equal(await core.readNamespacedPodLog({ name: 'p', namespace }), 'one line\nanother line\n');
  const lines = new PassThrough();
  await new k8s.Log(config).log(namespace, 'p', 'c', lines, { follow: true });
  assert.equal(await text(lines), 'line 1\nline 2\nline 3\nline 4\nline 5\n');
});

test('runs a command until its input ends', async () => {
  const [input, stdout, stderr] = [randomBytes(300_000), new PassThrough(), new PassThrough()];
  const [push, next] = queue();
  const command = ['sh', '-c', 'cat; echo done >&2; exit 3'];
  await new k8s.Exec(config).exec(namespace, 'p', 'c', command, stdout, stderr, Readable.from([input]), false, push);
  const [output, errors, [outcome]] = await Promise.all([buffer(stdout), text(stderr), next()]);
  assert.ok(output.equals(input));
  assert.deepEqual([errors, outcome.details.causes], ['done\n', [{ reason: 'ExitCode', message: '3' }]]);
  await assert.rejects(new k8s.Exec(config).exec(namespace, 'gone', 'c', command, stdout, null, null, false), {
    message: /404/,
  });
});

test('forwards a port', async (t) => {
  const echo = createServer((socket) => socket.pipe(socket)).listen(0, '127.0.0.1');
  t.after(() => echo.close());
  await once(echo, 'listening');
  const [input, output] = [new PassThrough(), new PassThrough()];
  const socket = await new k8s.PortForward(config).portForward(
    namespace,
    'p',
    [echo.address().port],
    output,
    null,
    input,
  );
  const sent = randomBytes(200_000);
  input.write(sent);
  let received = Buffer.alloc(0);
  for await (const chunk of output) {
    received = Buffer.concat([received, chunk]);
    if (received.length >= sent.length) break;
  }
  assert.ok(received.equals(sent));
  input.end();
  await once(socket, 'close');
});
