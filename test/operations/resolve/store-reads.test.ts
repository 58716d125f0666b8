// Counts the calls to an external secret store while a stack cannot be resolved.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createSecretStores } from '../../../src/adapters/secrets/store.ts';
import { refreshSecrets } from '../../../src/app/vault/refresh.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Envelope } from '../../../src/ports/vault.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
let nowMs = 0;

function restart(): void {
  const store = createSecretStores({
    stores: { op: { command: ['sh', '-c', 'cd "$0" && echo "$1" >>calls && cat "$1"', sim.dir, '{path}'] } },
    env: process.env,
    envelope: { recipient: async () => '', seal: async (_, text) => text, open: async (text) => text } as Envelope,
    cache: sim.deps.state.controller.storeSecrets,
    redactor: { add() {} },
    nowMs: () => nowMs,
  });
  sim.deps = { ...sim.deps, providers: { store }, settings: { ...sim.deps.settings, secretSchemes: ['op'] } };
  sim.ctx = new OperationContext(sim.deps);
}

const declare = (tag: number) =>
  sim.source.push({
    'stacks/shop/compose.yaml': `services: { web: { image: "windlass-test/web:${tag}", environment: [A=$A, B=$B] } }`,
    'stacks/shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, vars: { A: "op://good", B: "op://typo" } }',
  });

async function resolve() {
  const snapshot = await sim.ctx.reader.read(sim.source.head!);
  return sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot);
}

const expectFailure = () => expect(resolve()).rejects.toMatchObject({ code: 'SECRET_STORE_FAILED' });
const countCalls = (name: string): number => readFileSync(join(sim.dir, 'calls'), 'utf8').split(name).length - 1;

beforeEach(async () => {
  sim = new SimEnvironment();
  writeFileSync(join(sim.dir, 'good'), 'first-value');
  restart();
  declare(1);
  await expectFailure();
});
afterEach(() => sim.dispose());

it('asks ever less often for the failing reference, and never again for the others', async () => {
  for (let retry = 0; retry < 20; retry++) {
    nowMs += 5_000;
    await expectFailure();
  }
  // After 0, 5, 15, 35 and 75 seconds.
  expect(countCalls('typo')).toBe(5);
  restart();
  await expectFailure();
  expect(countCalls('good')).toBe(1);
});

it.each<[string, () => unknown]>([
  ['a commit', () => declare(2)],
  ['a restart', restart],
  ['a refresh', () => refreshSecrets(sim.ctx)],
  ['the delay', () => (nowMs += 5_000)],
])('gets a repaired value after %s', async (_, act) => {
  writeFileSync(join(sim.dir, 'typo'), 'second-value');
  await expectFailure();
  await act();
  expect((await (await resolve()).project()).services['web']?.environment?.['B']).toBe('second-value');
});
