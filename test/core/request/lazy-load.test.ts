// Checks that reading requests does not load XState, which would slow down every command.
import { expect, it, vi } from 'vitest';

const onLoad = vi.hoisted(() => vi.fn());
vi.mock('xstate', (importOriginal) => {
  onLoad();
  return importOriginal();
});

it('loads XState only for code that advances a request', async () => {
  await import('../../../src/adapters/journal/ledger.ts');
  await import('../../../src/cli/commands/requests.ts');
  await import('../../../src/operations/trust/awaited.ts');
  await import('../../../src/surface.ts');
  expect(onLoad).not.toHaveBeenCalled();
  await import('../../../src/core/request/transitions.ts');
  expect(onLoad).toHaveBeenCalledOnce();
}, 120_000);
