// Compares the labels that Windlass inserts with what the real `docker compose config` makes of the same override.
// Set WINDLASS_TEST_SAMPLES=1 to compare the whole sample collection too.
import { globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { openCompose } from '../../src/adapters/docker/compose/commands.ts';
import { run } from '../../src/adapters/process/run.ts';
import { insertLabels } from '../../src/core/render/insert-labels.ts';
import { parseRawJson, stringifyRawJson } from '../../src/core/render/raw-json.ts';
import { LABELS } from '../../src/core/state/labels.ts';

const folder = mkdtempSync(join(tmpdir(), 'windlass-labels-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const ADDED = { labels: { [LABELS.definition]: '12', [LABELS.content]: 'ab' } };

/** Labels every service that has an image. */
async function labelBothWays(file: string): Promise<{ inserted: string | null; merged: string }> {
  const compose = openCompose({
    run,
    environment: process.env,
    host: { url: `unix://${folder}/no-engine.sock`, certificates: null },
    limits: { resolveMs: 60_000, upMs: 1, buildMs: 1, modelBytes: 2 ** 20 },
  });
  const input = { project: 'wlt-labels', directory: dirname(file), files: [file], profiles: ['*'], environment: {} };
  const output = await compose.resolve(input);
  const names = Object.entries<{ image?: string }>(JSON.parse(output).services).filter(([, { image }]) => image);
  const override = JSON.stringify({ services: Object.fromEntries(names.map(([name]) => [name, ADDED])) });
  const merged = await compose.resolve({ ...input, overrides: [override] });
  return { inserted: insertLabels(output, override), merged: stringifyRawJson(parseRawJson(merged)) };
}

test('gives the text that Compose gives', async () => {
  const files = {
    'labels.env': 'from.file=1\nzz=2\n',
    'app.env': 'A=1\n',
    'included.yaml': 'services: { included: { image: x, labels: [a=1] } }',
    'compose.yaml': `
include: [included.yaml]
services:
  bare: { image: x }
  "10": { image: x, init: true, ipc: host, isolation: default, links: [bare], profiles: [p] }
  map:
    image: x
    labels: { "10": a, "2": 1.50, Z: true, empty: null, note: "$$a <&> é = b", "a[0]/b@c": "", ${LABELS.content}: old }
  list: { image: x, labels: [zz=1, flag, a=b=c, zz=2], env_file: app.env, logging: { driver: none } }
  none: { image: x, labels: {}, healthcheck: { test: curl }, hostname: h, mem_limit: 1g }
  file: { image: x, label_file: labels.env, labels: { zz: 3 } }
  extended: { extends: list, depends_on: [bare], ports: ["81-82:81-82", "81:81"], dns: [1.1.1.1, 1.1.1.1] }
  mounts: { image: x, volumes: [./a:/a, ./b:/a:ro, data:/d], cap_add: [KILL], ulimits: { nproc: 3 } }
volumes: { data: }
`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const { inserted, merged } = await labelBothWays(join(folder, 'compose.yaml'));
  expect(inserted).toBe(merged);
});

test('gives that text for labels that look like extensions, or declines', async () => {
  const file = join(folder, 'extension.yaml');
  writeFileSync(file, 'services: { a: { image: x, labels: { x-note: a } } }');
  const { inserted, merged } = await labelBothWays(file);
  expect([null, merged]).toContain(inserted);
});

const samples = process.env['WINDLASS_TEST_SAMPLES'] ? '*' : 'wordpress-mysql';
test.each(globSync(resolve(import.meta.dirname, `../../fixtures/awesome-compose/${samples}/*compose.y*ml`)))(
  'gives that text for %s',
  async (file) => {
    const { inserted, merged } = await labelBothWays(file);
    expect(inserted).toBe(merged);
  },
);

test.each([
  ['a build', { image: 'x' }, { services: { a: { ...ADDED, build: ADDED } } }],
  ['variables to interpolate', { image: 'x' }, { services: { a: ADDED }, 'x-windlass-environment': { A: '$A' } }],
  ['a service without an image', { command: null }, { services: { a: ADDED } }],
  ['a label that merging would split', { image: 'x', labels: { 'a=b': 'c' } }, { services: { a: ADDED } }],
])('leaves %s to Compose', (_case, service, override) => {
  expect(insertLabels(JSON.stringify({ services: { a: service } }), JSON.stringify(override))).toBeNull();
});
