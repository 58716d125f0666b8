// Previews, with the real Compose, of a stack whose `extends` depend on the overlay.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { previewMerge } from '../../src/operations/preview/preview-merge.ts';
import { Fleet } from '../e2e/fleet.ts';

const FOLDER = `stacks/wlt-extends${process.pid}`;
const [COMPOSE, MODES, SHARED] = [`${FOLDER}/compose.yaml`, `${FOLDER}/modes.yaml`, 'common/base.yaml'];
const IMAGE = 'windlass-test/busybox:1';
const IDLE = 'command: sleep 1d, stop_signal: SIGKILL, network_mode: none';
const FILES = {
  [COMPOSE]: `services:
  chosen: { image: "${IMAGE}", extends: { file: modes.yaml, service: "\${MODE:-plain}" }, volumes: ["logs:/logs"] }
  untracked: { image: "${IMAGE}", extends: { file: generated.yaml, service: base } }
  inheriting:
    extends:
      file: $COMMON/base.yaml
      service: base
volumes: { data: {}, logs: {} }
`,
  [MODES]: `services: { plain: {}, storing: { ${IDLE}, volumes: ["data:/data"] } }`,
  [SHARED]: `services: { base: { image: "${IMAGE}", ${IDLE} } }`,
};

const fleet = new Fleet({ settle: '200ms' });
let deps: OpenDependencies;
let base: string;

beforeAll(async () => {
  const overlay = join(fleet.dir, 'overlay');
  mkdirSync(join(overlay, FOLDER), { recursive: true });
  writeFileSync(join(overlay, FOLDER, '.env'), 'MODE=storing\nCOMMON=../../common\n');
  writeFileSync(
    join(overlay, FOLDER, 'generated.yaml'),
    `services: { base: { ${IDLE}, labels: { a: canary }, volumes: ["./cache:/cache"] } }`,
  );
  base = fleet.push({
    ...FILES,
    'fleet.yaml': '{ apiVersion: windlass/v1, kind: Fleet, defaults: { onDataLeft: refuse } }',
  });
  const { code, out, err } = await fleet.windlass('apply', '--yes', '--overlay', overlay);
  expect(code, out + err).toBe(0);
  deps = await openDependencies({ stateDir: fleet.state, source: { name: 'main', url: fleet.bare, ref: 'main' } });
});

afterAll(async () => {
  await deps?.close();
  await fleet.dispose();
});

async function preview(path: string, from: string, to: string) {
  const head = fleet.push({ ...FILES, [path]: FILES[path].replaceAll(from, to) });
  const { source } = deps;
  await source.fetch();
  const ctx = new OperationContext(deps);
  const snapshot = await ctx.reader.read(base);
  const { signal } = new AbortController();
  const report = await previewMerge({
    ctx,
    source,
    snapshot,
    base,
    head,
    changedPaths: [path],
    mergeCommit: null,
    signal,
  });
  expect(JSON.stringify(report)).not.toMatch(/canary|storing/);
  return report?.stacks[0];
}

it('plans an image bump', async () => {
  const report = await preview(COMPOSE, 'busybox:1', 'busybox:2');
  const changes = ['chosen', 'untracked'].map((service) => ({
    service,
    repair: 'recreate',
    fields: [{ path: 'image' }],
  }));
  expect(report, JSON.stringify(report)).toMatchObject({ outcome: 'changed', risks: [], diff: { changes } });
});

it('counts the bump of an image that may be inherited as a change', async () => {
  expect(await preview(SHARED, 'busybox:1', 'busybox:2')).toMatchObject({ outcome: 'changed' });
});

it.each([
  [COMPOSE, 'data: {}', 'data: { name: other }'],
  [MODES, 'network_mode: none', 'privileged: true'],
  [SHARED, 'network_mode: none', 'privileged: true'],
])('gives no verdict on another change to %s', async (path, from, to) => {
  expect(await preview(path, from, to)).toMatchObject({ outcome: 'not-previewed' });
});
