// The slow questions to the engine that a backup or restore asks repeatedly.
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { type ApiClient, openApiClient } from '../../../src/adapters/docker/api/client.ts';
import { findEngineDataRoot } from '../../../src/adapters/payload/engine-data-root.ts';
import { openVolumes } from '../../../src/adapters/payload/volumes.ts';
import { type FakeEngine, openFakeEngine } from '../docker/fake-engine.ts';

const { signal } = new AbortController();
let engine: FakeEngine;
let client: ApiClient;
let root: string;
let nowMs: number;

beforeEach(async () => {
  engine = await openFakeEngine();
  client = openApiClient(
    { url: engine.host, certificates: null },
    { deadlineMs: 30_000, maxBytes: 2 ** 20, maxSockets: 4 },
  );
  root = mkdtempSync(join(tmpdir(), 'wlt-data-root-'));
  writeFileSync(join(root, 'engine-id'), 'own');
  engine.on('GET /info', { ID: 'own', DockerRootDir: root });
  nowMs = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
});
afterEach(async () => {
  vi.restoreAllMocks();
  client.close();
  await engine.stop();
  rmSync(root, { recursive: true });
});

const countRequests = (path: string): number => engine.requests.filter((request) => request.includes(path)).length;

it('asks for the data root once, but checks its engine ID every time', async () => {
  expect([await findEngineDataRoot(client, signal), await findEngineDataRoot(client, signal)]).toEqual([root, root]);
  expect(countRequests('/info')).toBe(1);
  writeFileSync(join(root, 'engine-id'), 'other');
  expect(await findEngineDataRoot(client, signal)).toBeNull();
});

it('notices another engine behind the same socket after ten seconds', async () => {
  await findEngineDataRoot(client, signal);
  engine.on('GET /info', { ID: 'other', DockerRootDir: root });
  nowMs = 10_000;
  expect(await findEngineDataRoot(client, signal)).toBeNull();
});

it('notices another engine as soon as the socket changes', async () => {
  await findEngineDataRoot(client, signal);
  engine.on('GET /info', { ID: 'other', DockerRootDir: root });
  // File times are coarse, so the first change may leave the same time.
  await expect
    .poll(
      () => {
        chmodSync(engine.host.slice('unix://'.length), 0o700);
        return findEngineDataRoot(client, signal);
      },
      { timeout: 20_000 },
    )
    .toBeNull();
});

it('measures several volumes with one request, and measures again later', async () => {
  const report = (Size: number) =>
    engine.on('GET /system/df', {
      Volumes: ['a', 'b'].map((Name, index) => ({ Name, UsageData: { Size: Size + index } })),
    });
  const volumes = openVolumes(client);
  report(1);
  expect(await Promise.all(['a', 'b', 'c'].map((name) => volumes.sizeBytes(name, signal)))).toEqual([1, 2, null]);
  expect(countRequests('/system/df')).toBe(1);
  report(5);
  expect(await volumes.sizeBytes('a', signal)).toBe(5);
});
