// Runs the engine contract with Compose 5.5 on the machine's own engine.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { findComposeProgram } from '../../src/adapters/docker/compose/find-compose.ts';
import { IS_FULL_SWEEP } from '../sweep.ts';
import { useCompose5 } from '../versions/compose5.ts';

useCompose5();

// conda-forge's build reports its version as `dev`, so the test reads the module path that Go embeds.
test('runs on Compose 5', async () => {
  const { program } = await findComposeProgram(process.env);
  expect(readFileSync(program).includes('mod\tgithub.com/docker/compose/v5')).toBe(true);
});

// contract-engine28 runs this part with Compose 5 too.
if (IS_FULL_SWEEP) await import('../contract/container-engine.test.ts');
await import('../contract/resolve.test.ts');
await import('../contract/insert-labels.test.ts');
