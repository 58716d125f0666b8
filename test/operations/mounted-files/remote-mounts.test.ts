import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { LocalHostFiles } from '../../../src/adapters/files/host-files.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

it.each([
  ['only the controller has data', ['controller'], 'service', 'MOUNT_NOT_ON_NODE'],
  ['only the controller has the data of a job', ['controller'], 'job', 'MOUNT_NOT_ON_NODE'],
  ['the node has it too', ['controller', 'node'], 'service', 'evaluated'],
  ['neither host has it', [], 'service', 'evaluated'],
])('judges an absolute mount on a remote node where %s', async (_title, hosts, mountedBy, expected) => {
  const disk = mkdtempSync(join(memoryFolder(), 'wlt-remote-mounts-'));
  const sim = new SimEnvironment();
  onTestFinished(() => {
    sim.dispose();
    rmSync(disk, { recursive: true });
  });
  for (const host of hosts) {
    mkdirSync(join(disk, host, 'srv/data'), { recursive: true });
    writeFileSync(join(disk, host, 'srv/data/db'), 'rows');
  }
  const files = new LocalHostFiles();
  const openSide = (host: string) => ({
    stat: (path: string) => files.stat(join(disk, host, path)),
    inspect: (path: string) => files.inspect(join(disk, host, path)),
    walk: (path: string) => files.walk(join(disk, host, path)),
  });
  const sides = { controller: openSide('controller'), node: openSide('node') };
  sim.hostFiles = Object.assign(new LocalHostFiles(), { getSides: async () => sides });
  sim.crash();
  const volumes = ['/srv/data:/data'];
  const web = { image: 'windlass-test/busybox:1', volumes: mountedBy === 'service' ? volumes : [] };
  const job = { service: 'web', command: ['true'], volumes: mountedBy === 'job' ? volumes : [] };
  const toDocument = (kind: string, fields: object) => JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });
  sim.source.push({
    'stacks/shop/compose.yaml': JSON.stringify({ services: { web } }),
    'stacks/shop/stack.yaml': toDocument('Stack', { hooks: { post_install: [{ job: 'seed' }] } }),
    'stacks/shop/seed.job.yaml': toDocument('Job', job),
  });
  const [stack] = await sim.evaluate();
  expect(stack?.kind === 'refused' ? stack.fault.code : stack?.kind).toBe(expected);
});
