// Tests which data and which archives get a caveat, and which of the caveats a signer sees.
import { describe, expect, it } from 'vitest';
import { describeKnownCaveats } from '../../../src/app/clone/known-archives.ts';
import { listCaveats, type RestoreCaveat, readArchivedHostnames } from '../../../src/core/archive/caveats.ts';
import { findTaskHostname, selectHostnamePath } from '../../../src/core/archive/hostname-data.ts';
import type { PublishedArchive } from '../../../src/core/published/document.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import type { SwarmService, SwarmTask } from '../../../src/core/swarm/objects.ts';

const ID = '123456789abc';

it.each([
  [`mnesia/rabbit@${ID}`, true],
  [`catalog/${ID}.db`, true],
  [`blocks/${ID}`, true],
  [`mnesia/rabbit@${ID}.pid`, false],
  [`${ID}.lock`, false],
  [`${ID}-slow.log`, false],
  [`${ID}.err`, false],
  [`logs/${ID}`, false],
  [`cur/1767225600.M1P2.${ID}`, false],
  [`left-out/${ID}`, false],
  ['mnesia/rabbit@000000000000', false],
])('judges whether %s is data under the host name', (path, isData) => {
  expect(selectHostnamePath([path], ID, ['left-*'])).toBe(isData ? path : undefined);
});

it('reads the globs of `backup.exclude` as a backup does', () => {
  expect(selectHostnamePath([`.state/${ID}`], ID, ['./*/'])).toBeUndefined();
  expect(selectHostnamePath([`a/${ID}`], ID, ['{a,b}'])).toBe(`a/${ID}`);
});

it.each([
  [undefined, { hostname: ID, id: ID }],
  ['mq-{{.Task.Slot}}-{{ .Task.ID }}', { hostname: 'mq-2-task1', id: 'task1' }],
  ['{{.Task.Name}}', { hostname: 'shop_mq.2.task1', id: 'task1' }],
  ['mq-{{.Task.Slot}}', null],
  ['mq', null],
])('finds the generated host name of a Swarm task with hostname %s', (Hostname, expected) => {
  const Status = { ContainerStatus: { ContainerID: `${ID}ffff` } };
  const task = { ID: 'task1', Slot: 2, Spec: { ContainerSpec: { Hostname } }, Status } as unknown as SwarmTask;
  expect(findTaskHostname(task, { ID: 'service1', Spec: { Name: 'shop_mq' } } as SwarmService, 'node1')).toEqual(
    expected,
  );
});

it.each([
  ['0.4.0', 'rabbitmq:3-management', 'captured', ['hostname']],
  ['0.4.0', 'rabbitmq:3-management', 'excluded', []],
  ['0.4.0', 'rabbitmq-exporter:1', 'captured', []],
  ['0.5.0', 'rabbitmq:3-management', 'captured', []],
])('infers the caveats of an archive that %s made of %s, whose data is %s', (windlass, reference, status, kinds) => {
  const mounts = [{ service: 'mq', target: '/var/lib/rabbitmq', status }];
  const caveats = listCaveats({ windlass, images: [{ service: 'mq', reference }], mounts });
  expect(caveats.map(({ kind }) => kind)).toEqual(kinds);
});

it.each([
  ['compose', `set \`hostname: "${ID}"\` for mq`, { mq: ID }],
  ['swarm', `set \`hostname: "${ID}"\` for mq`, {}],
  ['compose', `make this replica a service of its own with \`hostname: "${ID}"\``, {}],
])('reads the name from the caveat of an older %s archive whose cure is to %s', (runtime, cure, hostnames) => {
  const caveat = { service: 'mq', kind: 'hostname', message: '', cure: `to lead it to that data, ${cure}` } as const;
  const manifest = { windlass: '0.8.0', runtime, images: [], caveats: [caveat] };
  expect(readArchivedHostnames(manifest)).toEqual(hostnames);
  expect(listCaveats(manifest)).toEqual('mq' in hostnames ? [] : [caveat]);
});

describe('the signer', () => {
  const toArchive = (id: string, stack: string, madeAtMs: number, kind: RestoreCaveat['kind']) => ({
    kind: 'archive',
    id,
    stack,
    madeAtMs,
    caveats: [{ service: 'db', kind, message: `<${id}>`, cure: `<cure ${id}>` }],
  });
  const members = [
    { stack: 'shop', archive: 'old' },
    { stack: 'mq', archive: 'queues' },
  ];
  const archives = [
    toArchive('old', 'shop', 1, 'subscription'),
    toArchive('new', 'shop', 2, 'subscription'),
    toArchive('queues', 'mq', 1, 'hostname'),
    { kind: 'group', id: 'all', members },
  ] as unknown as readonly PublishedArchive[];

  it.each([
    [{ kind: 'Restore', stack: 'shop', archive: 'old' }, ['<old>', '<cure old>']],
    [{ kind: 'Recover', stacks: ['mq'], archive: 'all' }, ['<queues>', '<cure queues>']],
    [
      { kind: 'Recover', stacks: ['shop'], archive: 'all', from: { shop: { stack: 'shop', archive: 'new' } } },
      ['<new>', '<cure new>'],
    ],
    [{ kind: 'Clone', stack: 'shop' }, ['<new>']],
    [{ kind: 'Move', stack: 'shop' }, []],
    [{ kind: 'Move', stack: 'mq' }, ['<queues>']],
    [{ kind: 'Purge', stack: 'mq' }, []],
  ])('of %j sees the caveats that apply', (request, expected) => {
    const text = describeKnownCaveats(request as Request, archives).join();
    expect(text.match(/<.*?>/g) ?? []).toEqual(expected);
  });
});
