// Tests that every document that is meant for Windlass is read or reported, and that no other file is reported.
import { expect, it } from 'vitest';
import { type Files, loadFiles } from './load-files.ts';

const header = (kind: string): string => `apiVersion: windlass/v1\nkind: ${kind}\n`;
const BODY = 'service: web\nscript: echo hello\nmanual: true\n';
const JOB = header('Job') + BODY;
const COMPOSE = 'services: { web: { image: "nginx:1" } }\n';
const FLEET: Files = {
  'shop/compose.yaml': COMPOSE,
  'shop/stack.yaml': header('Stack'),
  'stacks/staging.yaml': `${header('Stack')}files: [../shop/compose.yaml]\n`,
  'stacks/live/stack.yaml': `${header('Stack')}files: [../../shop/compose.yaml]\n`,
};

const load = (files: Files, cache = new Map()) =>
  loadFiles({ ...FLEET, ...files }, { reportsUnreadFiles: true, cache });
const listIgnored = (files: Files) =>
  load(files).fleet.diagnostics.flatMap(({ code, place }) => (code === 'FILE_IGNORED' ? place?.file : []));

it.each<[string, Files[string]]>([
  ['stacks/invoices.job.yaml', JOB],
  ['shop/invoices.job.yml', JOB],
  ['shop/invoices.yaml', JOB],
  ['shop/jobs/invoices.job.yaml', JOB],
  ['shop/headless.job.yaml', BODY],
  ['shop/linked.job.yaml', { link: '../other' }],
  ['invoices.job.yaml', `${JOB}broken: [`],
  ['shop/flow.yaml', '{ "apiVersion": "windlass/v1", "kind": "Job" }'],
  ['shop/stack.yml', header('Stack')],
  ['shop/Stack.yaml', header('Stack')],
  ['deep/down/stack.yaml', header('Stack')],
  ['shop/fleet.yaml', header('Fleet')],
  ['apps/own/app.yml', header('App')],
  ['shop/restore.yaml', header('Restore')],
  ['shop/odd.yaml', header('constructor')],
])('reports %s', (path, content) => {
  expect(listIgnored({ [path]: content })).toEqual([path]);
});

it('reports a job that another of the same name replaces in every stack', () => {
  const files = { 'blog/compose.yaml': COMPOSE, 'blog/a.job.yaml': JOB, 'stacks/news/a.job.yaml': JOB };
  const news = `${header('Stack')}files: [../../blog/compose.yaml]\n`;
  expect(listIgnored({ ...files, 'stacks/news/stack.yaml': news })).toEqual(['blog/a.job.yaml']);
});

it.each<[string, Files]>([
  ['jobs that stacks read', { 'shop/a.job.yaml': JOB, 'stacks/live/a.job.yaml': JOB }],
  ["another tool's job", { 'k8s/backup.job.yaml': 'apiVersion: batch/v1\nkind: Job\n' }],
  ['a document inside a script', { '.github/workflows/ci.yml': `run: |\n  apiVersion: windlass/v1\n` }],
  ["the controller's settings", { 'windlass.yaml': header('Controller') }],
  ['a file under leftOut', { 'fleet.yaml': `${header('Fleet')}leftOut: [old]\n`, 'old/x/a.job.yaml': JOB }],
  ['the job of a project that is reported as skipped', { 'a/b/compose.yaml': COMPOSE, 'a/b/a.job.yaml': JOB }],
])('does not report %s', (_, files) => {
  expect(listIgnored(files)).toEqual([]);
});

it("gives a job in a stack's own folder to that stack alone", () => {
  const { stacks } = load({ 'stacks/live/report.job.yaml': JOB }).fleet;
  expect(Object.keys(stacks.get('live')?.jobs ?? {})).toEqual(['report']);
  expect(stacks.get('staging')?.jobs).toEqual({});
});

it('reads an unchanged file only once', () => {
  const [files, cache] = [{ 'config/rules.yaml': 'groups: []\n' }, new Map()];
  expect(load(files, cache).requested).toContain('config/rules.yaml');
  expect(load(files, cache).requested).not.toContain('config/rules.yaml');
});
