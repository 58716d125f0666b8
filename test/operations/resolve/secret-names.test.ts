// A plan hides every variable whose name suggests a secret, while the stored fields stay as earlier releases wrote them.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { diffFields } from '../../../src/core/diff/fields.ts';
import { maskModel } from '../../../src/operations/resolve/mask-model.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

async function resolve(name: string, value: string) {
  const web = { image: 'windlass-test/busybox:1', environment: { [name]: value }, command: ['login', `-p${value}`] };
  const commit = sim.source.push({ 'stacks/shop/compose.yaml': JSON.stringify({ services: { web } }) });
  const snapshot = await sim.ctx.reader.read(commit);
  const resolved = await sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot);
  return { ...resolved, service: resolved.desired.services[0]! };
}

it.each(['DB_PASSWORD', 'MYSQL_PWD', 'ADMIN_PW', 'HASH_SALT'])('hides %s, in a command too', async (name) => {
  const [before, after] = [await resolve(name, 'first-8d7f6a5b'), await resolve(name, 'second-1a2b3c4d')];
  expect(diffFields(before.service, after.service)).toEqual([
    { path: 'command.1', before: '(secret)', after: '(secret)' },
    { path: `environment.${name}`, before: '(secret)', after: '(secret)' },
  ]);
  expect(JSON.stringify(maskModel(await after.modelText(), after.desired, sim.deps.redact))).not.toContain('second-');
});

it.each([
  ['SIM_PIN', '(secret)'],
  ['MYSQL_PWD', '(secret)'],
  ['PING_COUNT', '5678'],
])('prints a short %s as %s, and stores it as before', async (name, shown) => {
  const [before, after] = [await resolve(name, '1234'), await resolve(name, '5678')];
  expect(diffFields(before.service, after.service).at(-1)?.after).toBe(shown);
  expect(after.service.fields[`environment.${name}`]).toBe('5678');
});
