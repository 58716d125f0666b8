// The settings and risks in the plan of a pull request, and in `windlass plan`.
import { expect, it } from 'vitest';
import type { StackReview } from '../../../src/core/plan/review.ts';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { compose, deployFleet, type Files, stackFile } from './preview-fixture.ts';

const [SHOP, STACK] = ['stacks/shop/compose.yaml', 'stacks/shop/stack.yaml'];
const SCRIPT = 'stacks/shop/scripts/check.sh';
const BACKUP = { schedule: '0 3 * * *', keep: { last: 30 } };
const HOOKS = { test: [{ job: 'check' }] };
const shop = (service = '', volume = 'data', mounts = '') =>
  compose(
    `volumes: ["${volume}:/data", "/srv/media:/media"${mounts}]\n    ${service}`,
    'volumes: { data: {}, other: {} }',
  );
const settings = (fields: object): Files => ({
  [STACK]: JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Stack', backup: BACKUP, hooks: HOOKS, ...fields }),
});
const backup = (fields: object): Files => settings({ backup: { ...BACKUP, ...fields } });
const job = (volumes: string): Files => ({
  'stacks/shop/check.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\ncommand: /s/check.sh\nvolumes: [${volumes}]\n`,
});
const FLEET = { [SHOP]: shop(), ...settings({}), ...job('"./scripts:/s:ro"'), [SCRIPT]: 'true' };

const summarize = ({ settings = [], risks = [] }: Partial<StackReview> = {}) => [
  settings.map(({ path }) => path),
  risks.map(({ kind }) => kind),
];

it.each<[string, Files, readonly string[], readonly string[]]>([
  ['an image', { [SHOP]: shop('user: a') }, [], []],
  ['lower retention', backup({ keep: { last: 1 } }), ['backup.keep.last'], ['backup']],
  ['higher retention', backup({ keep: { last: 60 } }), ['backup.keep.last'], []],
  ['rarer backups', backup({ schedule: '0 3 * * 0' }), ['backup.schedule'], ['backup']],
  ['another hour', backup({ schedule: '0 4 * * *' }), ['backup.schedule'], []],
  ['no more backups', settings({ backup: { keep: BACKUP.keep } }), ['backup.schedule'], ['backup']],
  ['an excluded volume', backup({ volumes: { exclude: ['data'] } }), ['backup.volumes.exclude'], ['backup']],
  ['an excluded path', backup({ exclude: { data: ['db'] } }), ['backup.exclude.data'], ['backup']],
  ['a hook in front', settings({ hooks: { test: [{ sleep: '1s' }, ...HOOKS.test] } }), ['hooks.test.1.sleep'], []],
  ["a job's script", { [SCRIPT]: 'false' }, [`jobs.check mounts ${SCRIPT}`], []],
  ["a job's host path", job('"./scripts:/s:ro", "/etc:/etc"'), ['jobs.check.volumes'], ['access']],
  ['a window', settings({ windows: [{ allow: '0 3 * * *', duration: '1h' }] }), ['windows'], []],
  ['a default', { 'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { drift: warn }' }, ['drift'], []],
  ['another volume', { [SHOP]: shop('', 'other') }, [], ['data']],
  ['a volume that moves to the host', { [SHOP]: shop('', '/srv/shop') }, [], ['access', 'backup', 'data']],
  ['privileges', { [SHOP]: shop('privileged: true\n    pid: host') }, [], ['access', 'access']],
  ['the Docker socket', { [SHOP]: shop('', 'data', ', "/var/run/docker.sock:/s:ro"') }, [], ['access']],
  ['a removal', { ...Object.fromEntries(Object.keys(FLEET).map((path) => [path, null])) }, [], ['data']],
])('reviews %s', async (_, files, paths, risks) => {
  const { sim, open, push } = await deployFleet(FLEET);
  const plan = async () => JSON.parse((await windlass(sim, ['plan', '-o', 'json'])).out).reviews?.shop;
  const [preview] = (await previewMerge(await open(files)()))?.stacks ?? [];
  push(files);
  for (const review of [preview, await plan()]) {
    const [changed, kinds] = summarize(review);
    expect([changed, kinds?.sort()]).toEqual([paths, risks]);
  }
  expect(preview?.outcome).not.toBe('unchanged');
});

it.each<[string, Files, boolean]>([
  ['a volume', { [SHOP]: compose('volumes: ["data:/data"]', 'volumes: { data: {} }') }, true],
  ['a database', { [SHOP]: compose('environment: { DB_HOST: elsewhere }') }, true],
  ['a migration', { [SHOP]: compose('command: app migrate') }, true],
  [
    'a hook',
    { [STACK]: stackFile('onFailure: rollback\nhooks: { pre_update: [{ exec: { service: web, command: up } }] }') },
    true,
  ],
  ['a read-only volume', { [SHOP]: compose('volumes: ["data:/data:ro"]', 'volumes: { data: {} }') }, false],
  ['another variable', { [SHOP]: compose('environment: { PGID: 1000, SENTRY_DSN: none }') }, false],
  ['a volume and no rollback', { [SHOP]: compose('volumes: ["/data"]'), [STACK]: stackFile('onFailure: hold') }, false],
])('judges the rollback of a stack that gains %s', async (_, files, isUnsafe) => {
  const { sim, open, push } = await deployFleet({ [SHOP]: compose(), [STACK]: stackFile('onFailure: rollback') });
  const [preview] = (await previewMerge(await open(files)()))?.stacks ?? [];
  push(files);
  const planned = JSON.parse((await windlass(sim, ['plan', '-o', 'json'])).out).reviews?.shop;
  for (const review of [preview, planned]) expect(summarize(review)[1]).toEqual(isUnsafe ? ['unsafe-rollback'] : []);
});

it('puts the risks first, and shows a change of settings until it is applied', async () => {
  const { sim, open, push } = await deployFleet(FLEET);
  const exec = { service: 'web', command: 'login hunter2' };
  const files = settings({ backup: { ...BACKUP, keep: { last: 1 } }, hooks: { ...HOOKS, pre_backup: [{ exec }] } });
  const section = await createSpecSection()(await open(files)());
  expect(section).toMatchObject({ state: 'success', description: 'Plan: 1 stack to change, 1 risk' });
  expect(section?.markdown).toMatch(/Risks[^#]+backup\.keep\.last[^#]+#### `shop`: settings changed/);
  expect(section?.markdown).toContain('hooks.pre_backup.1.exec.command: added');
  expect(section?.markdown).not.toContain('hunter2');

  push(files);
  expect((await windlass(sim, ['plan'])).out).toMatch(
    /Risks\n.*from 30 to 1\n\nshop: settings changed\n.*login hunter2/s,
  );
  await windlass(sim, ['apply', '--yes']);
  push({ [STACK]: stackFile(`hooks: ${JSON.stringify({ ...HOOKS, pre_backup: [{ exec }] })}`) });
  expect((await windlass(sim, ['plan'])).out).toContain('Plan: new settings for 1 stack');
  await windlass(sim, ['apply', '--yes']);
  expect((await windlass(sim, ['plan'])).out).toContain('Plan: nothing to do');
});

it('sees no risk in a first backup schedule and what comes with it', async () => {
  const { open } = await deployFleet({ ...FLEET, ...settings({ backup: undefined }) });
  const files = backup({ exclude: { data: ['cache'] }, quiesce: { web: 'none' } });
  const [preview] = (await previewMerge(await open(files)()))?.stacks ?? [];
  const [changed, risks] = summarize(preview);
  expect(changed).toContain('backup.schedule');
  expect(risks).toEqual([]);
});
