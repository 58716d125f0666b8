// The plan of an open pull request, on the simulated engine.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import type { PlanReport } from '../../../src/core/markdown/plan.ts';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { pluggedApp } from '../../sim/plugged-app.ts';
import { compose, deployFleet, IMAGE, SECRET, stackFile } from './preview-fixture.ts';

const SHOP = 'stacks/shop/compose.yaml';
const BLOG = 'stacks/blog/compose.yaml';
const withVolume = (name: string, options = '{}') =>
  compose(`volumes: ["${name}:/data"]`, `volumes: { ${name}: ${options} }\n`);

const summarize = (report: PlanReport | null) =>
  report?.stacks.map(({ name, outcome, diff }) => [
    name,
    outcome,
    ...(diff?.changes ?? []).map(({ repair, service, fields }) =>
      [repair, service, ...fields.map(({ path }) => path)].join(' '),
    ),
  ]);

it('plans the changed, added and removed stacks only', async () => {
  const { open } = await deployFleet({
    [SHOP]: compose(),
    [BLOG]: withVolume('data'),
    'stacks/wiki/compose.yaml': compose(),
  });
  const input = open({
    [SHOP]: compose('user: nobody'),
    [BLOG]: null,
    'stacks/new/compose.yaml': 'services: { api: { image: other } }',
  });
  const report = await previewMerge(await input());
  expect(summarize(report)).toEqual([
    ['new', 'changed', 'create api'],
    ['shop', 'changed', 'recreate web user'],
    ['blog', 'removed'],
  ]);
  expect(report?.stacks[2]?.warnings).toEqual([expect.stringContaining('blog_data')]);
});

it('plans no stack for a file that is no longer included, and says so', async () => {
  const part = `services: { blog: { image: "${IMAGE}" } }`;
  const { open } = await deployFleet({ [SHOP]: `include: [../blog/compose.yaml]\n${compose()}`, [BLOG]: part });
  const report = await previewMerge(await open({ [SHOP]: compose() })());
  expect(report?.stacks.map(({ name }) => name)).toEqual(['shop']);
  expect(report?.diagnostics).toMatchObject([{ code: 'PROJECT_SKIPPED', place: { file: BLOG } }]);
});

it('has no section for a change outside the stacks', async () => {
  const { open } = await deployFleet({ [SHOP]: compose() });
  expect(await createSpecSection()(await open({ 'README.md': 'hello' })())).toBeNull();
});

it('does not show later changes of the tracked branch as reverts, even in the same file', async () => {
  const two = (web: string, db: string) => compose(web, `  db:\n    image: ${IMAGE}\n    user: ${db}\n`);
  const { sim, open, push } = await deployFleet({ [SHOP]: two('user: a', 'a'), [BLOG]: compose() });
  const input = open({ [SHOP]: two('user: b', 'a') });
  push({ [SHOP]: two('user: a', 'c'), [BLOG]: compose('user: c'), 'stacks/wiki/compose.yaml': compose() });
  await sim.apply();
  expect(summarize(await previewMerge(await input()))).toEqual([['shop', 'changed', 'recreate web user']]);

  push({ [SHOP]: two('user: d', 'c') });
  await expect(previewMerge(await input())).rejects.toMatchObject({ code: 'NOT_PREVIEWED' });
});

it.each([
  ['a syntax error', { [SHOP]: 'services:\n  web: [\n' }, { file: SHOP }],
  ['an unknown Compose key', { [SHOP]: compose('imag: x') }, { file: SHOP }],
  ['an unknown stack key', { 'stacks/shop/stack.yaml': stackFile('drft: off') }, { line: 3, column: 1 }],
])('fails for %s, with its position', async (_, files, place) => {
  const input = await (await deployFleet({ [SHOP]: compose() })).open(files)();
  expect((await previewMerge(input))?.stacks).toMatchObject([{ outcome: 'invalid', diagnostics: [{ place }] }]);
  expect((await createSpecSection()(input))?.state).toBe('failure');
});

it('warns about data that is left behind, and blocks a rename that loses it', async () => {
  const { open } = await deployFleet({ [SHOP]: withVolume('data') });
  const replaced = await previewMerge(await open({ [SHOP]: withVolume('other') })());
  expect(replaced?.stacks[0]?.warnings).toEqual([expect.stringMatching(/shop_data.*shop_other/)]);
  const renamed = await previewMerge(await open({ [SHOP]: null, [BLOG]: withVolume('data') })());
  expect(renamed?.stacks[0]).toMatchObject({ outcome: 'blocked', diagnostics: [{ code: 'STACK_RENAMED' }] });
});

it('names a data folder that is left behind by its path in the repository', async () => {
  const mount = (folder: string) => compose(`volumes: ["./${folder}:/data", "./empty-${folder}:/cache"]`);
  const { open, sim } = await deployFleet({ [SHOP]: mount('data') });
  const folder = join(sim.dir, 'stacks/shop/tree/stacks/shop/data');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'orders'), '42');
  const report = await previewMerge(await open({ [SHOP]: mount('db') })());
  expect(report?.stacks[0]?.warnings).toEqual([
    expect.stringMatching(/^\.\/stacks\/shop\/data .* \.\/stacks\/shop\/db$/),
  ]);
});

it('plans a stack with secrets without reading them, and confirms no guess', async () => {
  const file = (password: string, user = 'a') =>
    compose(
      `environment: { PASSWORD: "${password}" }\n    user: ${user}`,
      `  db:\n    image: ${IMAGE}\n    command: ["$KEY"]\n`,
    );
  const { open, secretReads } = await deployFleet({
    [SHOP]: file('$KEY'),
    'stacks/shop/stack.yaml': stackFile('vars: { KEY: "ref+env://KEY" }'),
  });
  const plan = async (text: string) => summarize(await previewMerge(await open({ [SHOP]: text })()));
  expect(await plan(`${file('$KEY')}# comment\n`)).toEqual([['shop', 'unchanged']]);
  expect(await plan(file('$KEY', 'b'))).toEqual([['shop', 'changed', 'recreate web user']]);
  for (const guess of [SECRET, 'wrong-guess'])
    expect(await plan(file(guess))).toEqual([['shop', 'changed', 'recreate web environment.PASSWORD']]);
  expect(secretReads).toEqual([]);
});

it('plans a new app without generating its secrets', async () => {
  const { open } = await deployFleet({ [SHOP]: compose(), ...pluggedApp('db') });
  const report = await previewMerge(await open({ 'stacks/db/stack.yaml': stackFile('app: db') })());
  expect(summarize(report)).toEqual([['db', 'changed', 'create db']]);
});

it('shows no value of the environment or the command', async () => {
  const { open } = await deployFleet({ [SHOP]: compose('environment: { MODE: live-mode }\n    command: [live-word]') });
  const section = await createSpecSection()(await open({ [SHOP]: compose('user: nobody') })());
  expect(section?.markdown).toContain('environment.MODE: removed');
  expect(section?.markdown).toContain('user: + nobody');
  expect(section?.markdown).not.toContain('live-');
});

it('reuses a preview until the live state changes', async () => {
  const { sim, open, push } = await deployFleet({ [SHOP]: compose() });
  const input = open({ [SHOP]: compose('user: b') });
  const describe = createSpecSection();
  const first = await describe(await input());
  expect(await describe(await input())).toBe(first);
  sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  expect((await describe(await input()))?.markdown).toContain('suspended');
  push({ [SHOP]: compose('user: b') });
  expect(await describe(await input())).toBeNull();
});

it('stays pending when the preview takes too long', async () => {
  const { sim, open } = await deployFleet({ [SHOP]: compose() });
  const input = await open({ [SHOP]: compose('user: b') })();
  vi.spyOn(sim.deps.engine, 'resolve').mockImplementation(
    ({ signal }) => new Promise((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason))),
  );
  expect(await createSpecSection(50)(input)).toMatchObject({ state: 'pending', description: 'Plan: not previewed' });
});

it('does not pass a pull request that it could not check', async () => {
  const { open, push } = await deployFleet({ [SHOP]: compose(), [BLOG]: 'services: [' });
  const getState = async (input: ReturnType<typeof open>) => (await createSpecSection()(await input()))?.state;
  expect(await getState(open({ [SHOP]: compose('', 'include: ["oci://registry.invalid/a"]') }))).toBe('pending');
  expect(await getState(open({ 'stacks/blog/notes.txt': 'still broken' }))).toBe('failure');
  const bump = open({ [SHOP]: compose('user: a') });
  expect(await getState(bump)).toBe('success');
  push({ [SHOP]: compose('user: b') });
  expect(await getState(bump)).toBe('pending');
});

it('prints a plan as Markdown', async () => {
  const { sim, push } = await deployFleet({ [SHOP]: compose(), [BLOG]: compose() });
  push({ [SHOP]: compose('user: "@all"') });
  const { code, out } = await windlass(sim, ['plan', '-o', 'markdown', '--detailed-exitcode']);
  expect(code).toBe(2);
  expect(out).toContain(
    '### Plan: 1 stack to change\n\n#### `shop`: desired state changed\n\n' +
      '```diff\n~ recreate web (shop-web-1): its definition changed\n    user: + @all\n```\n',
  );
  expect(out).toContain('1 in sync');
});
