// Which variables the output names, and which of their values it hides.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of Compose
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { findUnset, interpolate } from '../../../src/core/render/interpolation.ts';
import { locateSecretParts } from '../../../src/core/render/secrets/dollar-names.ts';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';
import { compose, deployFleet, IMAGE } from '../preview/preview-fixture.ts';
import { forgetResultVersion } from './earlier-release.ts';

const SHOP = 'stacks/shop/compose.yaml';

/** Compose warns of unset variables, which the simulated engine does not. No test that uses this sets a variable. */
function reportUnset({ deps: { engine } }: SimEnvironment): void {
  const resolve = engine.resolve.bind(engine);
  engine.resolve = (input) => {
    for (const file of input.isModel ? [] : input.files)
      for (const name of findUnset(interpolate(readFileSync(file, 'utf8'), () => undefined))) input.onUnset?.(name);
    return resolve(input);
  };
}

it('names an unset variable for as long as it is deployed, with one event', async () => {
  const { sim, open, push } = await deployFleet({ [SHOP]: compose() }, reportUnset);
  const run = async (...args: string[]): Promise<string> => (await windlass(sim, args)).out;
  const readUnset = async () => (await new App(sim.deps).stacks.get({ stack: 'shop' })).unsetVariables;
  const withToken = (value: string, more = '') => ({ [SHOP]: compose(`environment: { TOKEN: "${value}", ${more} }`) });
  const section = await createSpecSection()(await open(withToken('$ADMIN_TOKEN'))());
  expect(section).toMatchObject({ state: 'success', markdown: expect.stringMatching(/ADMIN\\?_TOKEN/) });

  for (const more of ['', 'MORE: 1']) {
    push(withToken('$ADMIN_TOKEN', more));
    await run('apply', 'shop', '--yes', '--accept-loss');
  }
  expect(await readUnset()).toEqual(['ADMIN_TOKEN']);
  for (const args of [['plan', '--detailed-exitcode'], ['get'], ['get', 'shop']])
    expect(await windlass(sim, args)).toMatchObject({ code: 0, out: expect.stringContaining('ADMIN_TOKEN') });
  expect((await run('events')).match(/VariableUnset/g)).toHaveLength(1);

  // The empty default changes no container.
  push(withToken('${ADMIN_TOKEN:-}', 'MORE: 1'));
  await run('apply', '--yes');
  expect(await readUnset()).toBeUndefined();
  expect(await run('plan')).not.toContain('ADMIN_TOKEN');
});

async function deployCutPassword(): Promise<SimEnvironment> {
  const { sim } = await deployFleet({ [SHOP]: compose('environment: { DB_PASSWORD: abc$horse }') }, reportUnset);
  expect(await windlass(sim, ['apply', 'shop', '--yes', '--accept-loss'])).toMatchObject({ code: 0 });
  return sim;
}

it('reveals no part of a password in git', async () => {
  const sim = await deployCutPassword();
  const { unsetVariables } = await new App(sim.deps).stacks.get({ stack: 'shop' });
  expect(unsetVariables).toEqual([`a $variable in line 4 of ${SHOP}`]);
});

it('does not show a part of a password that an older version has stored as a name', async () => {
  const sim = await deployCutPassword();
  const { store, state } = sim.deps;
  const applied = store.applied('shop')!;
  store.putApplied({ ...applied, desired: { ...applied.desired, unset: ['horse'] } });
  store.putResolved({ ...store.resolved('shop')!, unset: ['horse'] });
  state.stack.unsetVariables.delete('shop');
  forgetResultVersion(sim.deps, 'shop');
  for (const args of [['get'], ['plan'], ['apply', '--yes'], ['events']])
    expect((await windlass(sim, args)).out).not.toContain('horse');
  expect((await windlass(sim, ['get'])).out).toContain('line 4');
});

it.each<[string, boolean, readonly string[]]>([
  ['PASSWORD=abc$def\nPASSWORD=new', true, ['def']],
  ['ANY=$SECRET9', true, ['SECRET9']],
  ['PASSWORD=ab${CD9}x${ef}', true, ['CD9', 'ef']],
  ['DATABASE_URL=postgres://app:${DB_PASSWORD}@db', true, []],
  ['TOKEN: $ADMIN_TOKEN\nKEY: x${key}\nimage: app:v$TAG\ncommand: echo $name', false, []],
  ['DB_PASSWORD: $ecret\nTOKEN: ab$CD9', false, ['ecret', 'CD9']],
  ['AUTH_URL: https://auth.$DOMAIN/x\nKEY: ab.$C9', false, ['C9']],
  ['- Xk9$GITPART1', false, ['GITPART1']],
  ['FOLDER=${data_dir}/x', true, []],
  ['USERS: admin:$2y$10$N9.abc', false, ['N9']],
  ['STORE: postgres://app:P4$SW0RD@db', false, ['SW0RD']],
])('finds the parts of secrets in %j', (text, isPrivate, parts) => {
  expect([...locateSecretParts([{ path: 'file', text, isPrivate }]).keys()]).toEqual(parts);
});

it('hides a name from a private value whose escapes the search misreads', () => {
  const file = { path: '.env', text: 'PASSWORD="ab\\$$part"', isPrivate: true };
  expect([...locateSecretParts([file], new Map([['part', 'PASSWORD of .env']])).keys()]).toEqual(['part']);
});

it("shows the name of another stack's service that a .env has as a value, unless it is a secret there", async () => {
  const services = `services: { notes_db: { image: "${IMAGE}" }, notes_web: { image: "${IMAGE}" } }`;
  const { sim } = await deployFleet({ [SHOP]: compose(), 'stacks/notes/compose.yaml': services }, (sim) => {
    const overlay = join(sim.dir, 'overlay');
    mkdirSync(join(overlay, 'stacks/shop'), { recursive: true });
    writeFileSync(join(overlay, 'stacks/shop/.env'), 'DB_NAME=notes_db\nDB_PASSWORD=notes_web\nOTHER=notes_other\n');
    sim.useOverlay(overlay);
  });
  expect(sim.deps.redact('notes_db notes_web notes_other')).toBe('notes_db [redacted] [redacted]');
});
