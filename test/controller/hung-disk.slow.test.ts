// One stack's file in the overlay hangs. The time limit is real, so each test takes at least that long.
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { PROGRAM } from '../program.ts';
import { startTestServer } from '../server/test-server.ts';
import { hangDisk } from '../sim/hung-disk.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const compose = (fields: string): string => `services: { web: { image: "windlass-test/busybox:1", ${fields} } }`;

function createOverlay(...paths: string[]): string {
  const overlay = mkdtempSync(join(tmpdir(), 'wlt-hung-'));
  for (const path of paths) {
    mkdirSync(join(overlay, path, '..'), { recursive: true });
    writeFileSync(join(overlay, path), 'A=1\n');
  }
  return overlay;
}

it.concurrent('reports the stack, keeps it running, deploys the others and answers requests', async (test) => {
  const sim = new SimEnvironment();
  const overlay = createOverlay('shop/.env', 'wiki/.env');
  sim.useOverlay(overlay);
  sim.source.push({ 'shop/compose.yaml': compose('env_file: .env'), 'wiki/compose.yaml': compose('env_file: .env') });
  const server = await startTestServer(sim);
  const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 3_600_000, log: () => {} });
  let disk: ReturnType<typeof hangDisk> | undefined;
  test.onTestFinished(async () => {
    await disk?.answer();
    await sim.run(controller.stop());
    await server.close();
    sim.dispose();
    rmSync(overlay, { recursive: true });
  });
  const ready = (stack: string) => sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready');
  const containerIds = (stack: string) => sim.world.containersOf(stack).map(({ id }) => id);
  // The limit for a disk is in real time.
  const until = (assertion: () => void) =>
    vi.waitFor(
      async () => {
        expect((await server.fetch('/api/v1/stacks')).status).toBe(200);
        await sim.clock.advance(250);
        assertion();
      },
      { timeout: 120_000, interval: 50 },
    );
  await sim.run(controller.start());
  await until(() => expect([ready('shop')?.status, ready('wiki')?.status]).toEqual(['True', 'True']));
  const before = { shop: containerIds('shop'), wiki: containerIds('wiki') };

  disk = hangDisk(join(overlay, 'shop/.env'), join(overlay, 'pipe'));
  await until(() => expect(ready('shop')?.message).toContain('has not answered for 10 s'));
  sim.source.push({ 'wiki/compose.yaml': compose('env_file: .env, command: [new]'), 'blog/compose.yaml': compose('') });
  await until(() => {
    expect(containerIds('wiki')).not.toEqual(before.wiki);
    expect([ready('wiki')?.status, ready('blog')?.status]).toEqual(['True', 'True']);
  });
  expect(ready('shop')?.status).toBe('False');
  expect(disk.synchronous).toEqual([]);

  await disk.answer();
  await until(() => expect(ready('shop')?.status).toBe('True'));
  expect(containerIds('shop')).toEqual(before.shop);
}, 400_000);

it.concurrent('ends a command with the error, although a thread still waits for the disk', async (test) => {
  const fleet = createOverlay('shop/.env');
  test.onTestFinished(() => rmSync(fleet, { recursive: true }));
  writeFileSync(join(fleet, 'shop/compose.yaml'), compose(''));
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.invalid', '-c', 'commit.gpgsign=false'];
  for (const args of ['init -qb main', 'add shop/compose.yaml', 'commit -qm shop'])
    execFileSync('git', [...identity, ...args.split(' ')], { cwd: fleet });
  const preload = join(fleet, 'preload.mjs');
  const helper = JSON.stringify(new URL('../sim/hung-disk.ts', import.meta.url));
  const paths = JSON.stringify([join(fleet, 'shop/.env'), join(fleet, 'pipe')]);
  writeFileSync(preload, `(await import(${helper})).hangDisk(...${paths});`);
  const flags = ['--source', fleet, '--overlay', fleet, '--state', join(fleet, 'state'), '-o', 'json'];
  const args = ['--import', preload, PROGRAM, 'validate', ...flags];
  const result = await promisify(execFile)(process.execPath, args, { timeout: 180_000, killSignal: 'SIGKILL' }).catch(
    (error) => error,
  );
  expect(result).toMatchObject({ signal: null, code: 3, stdout: expect.stringContaining('DISK_TIMEOUT') });
}, 400_000);
