// The path check where Windlass and the engine share a file system. test/release/container.test.ts has the refusals.

import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { createSharedPathCheck } from '../../src/adapters/docker/shared-paths.ts';

function enterContainer(): string {
  const state = mkdtempSync(join(tmpdir(), 'wlt-shared-'));
  vi.stubEnv('KUBERNETES_SERVICE_HOST', 'localhost');
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(state, { recursive: true });
  });
  return state;
}

it('accepts directories that the engine sees, and leaves nothing in them', async () => {
  const state = enterContainer();
  await createSharedPathCheck(resolveEngineHost(process.env), { state, overlay: state })();
  expect(readdirSync(state)).toEqual([]);
});

it('does not count an unreachable engine as a passed check', async () => {
  const state = enterContainer();
  const check = createSharedPathCheck(
    { url: `unix://${state}/absent.sock`, certificates: null },
    { state, overlay: null },
  );
  await expect(check()).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  await expect(check()).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
});
