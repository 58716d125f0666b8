// Tests that `windlass get` advises a deploy on a new server, and never in a clone on another machine.
import { renameSync, writeFileSync } from 'node:fs';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openApp } from '../../../src/bootstrap/open-app.ts';
import { SigningFixture } from '../signing-fixture.ts';

let people: SigningFixture;
beforeEach(() => {
  people = new SigningFixture();
  people.commitFile('shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n');
  people.git('remote', 'add', 'origin', people.fleet);
});
afterEach(() => people.close());

const get = (...args: readonly string[]) => listAdvice('get', ...args);

async function listAdvice(...args: readonly string[]): Promise<readonly string[]> {
  const { out, err } = await people.windlass([...args, '--state', people.file('state')], {
    installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}) },
  });
  return (out + err).match(/--server|windlass apply|--source/g) ?? [];
}

it('advises only --server in a clone', async () => {
  expect(await get()).toEqual(['--server']);
  expect(await get('shop')).toEqual(['--server']);
  expect(await get('--source', people.fleet)).toEqual(['--server']);
});

it.each(['history', 'history shop', 'events', 'events shop', 'logs shop'])(
  'advises only --server for %s',
  async (line) => {
    expect(await listAdvice(...line.split(' '))).toEqual(['--server']);
  },
);

it('advises apply if this machine has settings of its own, and not for committed ones', async () => {
  const [inside, outside] = [people.pathInClone('windlass.yaml'), people.file('windlass.yaml')];
  const settings = `{ apiVersion: windlass/v1, kind: Controller, sources: [{ url: "${people.fleet}" }] }`;
  writeFileSync(outside, settings);
  expect(await get('--config', outside)).toEqual(['windlass apply']);
  renameSync(outside, inside);
  expect(await get('--config', inside)).toEqual(['windlass apply']);
  people.commitFile('windlass.yaml', settings);
  expect(await get('--config', inside)).toEqual(['--server']);
  expect(await get('shop', '--config', inside)).not.toContain('windlass apply');
});

it('advises apply in a repository without a remote', async () => {
  people.git('remote', 'remove', 'origin');
  expect(await get()).toEqual(['windlass apply']);
});
