// Runs the engine contract with Compose 5.5 on Engine 26, because the slow suite runs it only on the newest engine.
import { execFileSync } from 'node:child_process';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { useCompose } from '../versions/compose.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';

useCompose(5);

let engine: PrivateEngine | undefined;
beforeAll(async () => {
  engine = await startPrivateEngine({ pair: 'classic', images: ['windlass-test/busybox:1', 'windlass-test/web:1'] });
  vi.stubEnv('DOCKER_HOST', engine.host);
});
afterAll(() => engine?.stop());

test('runs on Engine 26 with the classic image store', () => {
  const info = JSON.parse(execFileSync('docker', ['info', '--format', 'json'], { encoding: 'utf8' }));
  expect(Number.parseInt(info.ServerVersion, 10)).toBe(26);
  expect(info.DriverStatus).not.toContainEqual(['driver-type', 'io.containerd.snapshotter.v1']);
});

await import('../contract/container-engine.slow.test.ts');
await import('../contract/shared-paths.slow.test.ts');
