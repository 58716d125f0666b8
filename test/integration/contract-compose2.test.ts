// Runs the contracts that depend on Compose's output with Compose 2, because the slow suite runs them with Compose 5.
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { useCompose } from '../versions/compose.ts';

useCompose(2);

test('runs on Compose 2', () => {
  expect(execFileSync('docker', ['compose', 'version', '--short'], { encoding: 'utf8' })).toMatch(/^2\./);
});

await import('../contract/resolve.slow.test.ts');
await import('../contract/insert-labels.slow.test.ts');
