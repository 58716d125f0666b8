// Tests how `request restore` chooses the parts of a stack, with real git and a simulated controller's state.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { App } from '../../../src/app/app.ts';
import { deploy, deployPrograms, restoreOnly, STACK } from '../../operations/restore/partial-fixture.ts';
import { worlds } from '../../operations/restore/restore-fixture.ts';
import type { RestoreWorld } from '../../sim/restore-world.ts';
import type { TerminalOptions } from '../fake-terminal.ts';
import { SigningFixture } from '../signing-fixture.ts';

const people = new SigningFixture();
let world: RestoreWorld;
let archive: string;
let requests = 0;

beforeAll(async () => {
  people.commitFile('shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n');
  await people.runAs('anna', 'trust', 'init', '--admin', `anna=${people.file('anna.pub')}`);
  ({ world, archive } = await deployPrograms());
  // The tests share the world, which would otherwise be disposed after the first of them.
  worlds.pop();
});
afterAll(() => {
  people.close();
  world.dispose();
});

async function request(from: string, flags: readonly string[], terminal: TerminalOptions = {}) {
  const id = `part-${++requests}`;
  const installation = {
    open: async () => ({ app: new App(world.sim.deps), close: async () => {} }),
    hasState: async () => true,
  };
  const command = ['request', 'restore', 'shop', '--archive', from, '--reason', 'lost', '--id', id, ...flags];
  const { code, err } = await world.sim.run(people.windlass(command, { ...terminal, installation }));
  const isSigned = people.git('ls-files').includes(`requests/${id}.yaml`);
  return { code, err, signed: isSigned ? parse(people.read(`requests/${id}.yaml`)) : null };
}

const answer = (...names: string[]) =>
  request(archive, [], {
    tty: true,
    replies: [...names.map((name) => ['Which parts', name] as const), ['[y/N]', 'y']],
  });

it('offers the parts, asks again after a wrong name, and says what goes back and what stays', async () => {
  const { err, signed } = await answer('bd', 'db, songs');
  expect(signed?.only, err).toEqual(['db', 'songs']);
  expect(signed.hooks).toBe('auto');
  expect(signed.stays).toEqual(['radio', 'uploads']);
  expect(err).toContain('volume:radio (radio), rows (db), songs (radio), uploads (web)');
  expect(err).toMatch(/not held.*may no longer match.*Goes back to .*: rows, songs.*Stays as it is: radio, uploads/s);
});

it('requests the whole stack after an empty answer', async () => {
  expect((await answer('')).signed).not.toHaveProperty('only');
});

it.each([
  { flags: ['--only', ''], error: '--only names nothing' },
  ...['auto', 'cautious', 'run'].map((mode) => ({ flags: ['--hooks', mode], error: 'needs `only`' })),
  { flags: ['--only', 'uplods'], error: 'NOT_FOUND' },
  { flags: ['--only', 'db', '--target', 'copy'], error: '`target` cannot be combined' },
])('signs nothing with $flags', async ({ flags, error }) => {
  const { code, err, signed } = await request(archive, [...flags, '--yes']);
  expect(code).not.toBe(0);
  expect(err).toContain(error);
  expect(signed).toBeNull();
});

it('signs `hooks: skip` for the whole stack, and warns of dumps', async () => {
  const { err, signed } = await request(archive, ['--hooks', 'skip', '--yes']);
  expect(signed?.hooks, err).toBe('skip');
  expect(signed).not.toHaveProperty('only');
  expect(err).toContain('loads a dump');
});

it('names the parts of a partial safety archive by itself', async () => {
  const safety = await restoreOnly(world, archive, ['volume:radio']);
  expect((await request(safety, ['--yes'])).signed.only).toEqual(['volume:radio']);
});

it('asks about a hook that can write both kinds of parts, and signs the answer', async () => {
  const hooks = 'hooks: { post_restore: [{ exec: { service: radio, command: rescan } }] }\n';
  await deploy(world, { 'stack.yaml': STACK + hooks });
  const reply = (text: string) =>
    request(archive, ['--only', 'songs'], {
      tty: true,
      replies: [
        ['Run them?', text],
        ['[y/N]', 'y'],
      ],
    });
  expect((await reply('y')).signed.hooks).toBe('auto');
  expect((await reply('')).signed.hooks).toBe('cautious');
});
