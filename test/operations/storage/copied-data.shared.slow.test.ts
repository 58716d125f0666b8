// A commit may mount a copy of the data, if that is still equal once the writer has stopped. The real tar reads both.
import { execFileSync } from 'node:child_process';
import { chmodSync, cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { toStream } from '../../../src/core/async/to-stream.ts';
import { getLocationName } from '../../../src/ports/data-mover.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';

class FolderWorld extends RestoreWorld {
  override payloads(node?: string): Payloads {
    const simulated = super.payloads(node);
    return {
      ...simulated,
      read: (source, options) => ({
        ...simulated.read(source, options),
        stream: toStream(execFileSync('tar', ['-c', '--format=posix', '-C', getLocationName(source), '.'])),
      }),
    };
  }
}

const declare = (folder: string, data: string, onDataLeft: string) => ({
  [`${folder}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nname: shop\nonDataLeft: ${onDataLeft}\n`,
  [`${folder}/compose.yaml`]: `services:\n  db: { image: "windlass-test/busybox:1", volumes: ["./${data}:/data"] }\n`,
});

/** Deploys a stack with data, copies that, and commits its new place. */
async function copyData(folder: string, data: string, onDataLeft: string) {
  const world = new FolderWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  const apply = () => windlass(sim, ['apply', '--yes']);
  sim.source.push(declare('shop', 'data', onDataLeft));
  await apply();
  const tree = join(sim.dir, 'stacks/shop/tree');
  const [from, to] = [join(tree, 'shop/data'), join(tree, folder, data)];
  mkdirSync(from, { recursive: true });
  writeFileSync(join(from, 'content'), '42');
  cpSync(from, to, { recursive: true });
  sim.source.push({ 'shop/stack.yaml': null, 'shop/compose.yaml': null, ...declare(folder, data, onDataLeft) });
  sim.world.clearCalls();
  return {
    sim,
    from,
    to,
    apply,
    expectRunningOn: (source: string) =>
      expect(sim.world.container('shop-db-1')).toMatchObject({ state: 'running', spec: { mounts: [{ source }] } }),
    listNamed: () => sim.deps.state.stack.storage.get('shop')?.leftBehind,
    writeAtStop() {
      world.process.onMutation = (name) => name === 'runtime.stop' && writeFileSync(join(from, 'content'), '43');
    },
  };
}

const GUARDED = [
  ['shop', 'db', 'refuse'],
  ['store', 'data', 'warn'],
] as const;

it.each([...GUARDED, ['shop', 'db', 'warn'] as const])(
  'accepts a copy in %s/%s with onDataLeft: %s',
  async (folder, data, setting) => {
    const { apply, to, expectRunningOn, listNamed } = await copyData(folder, data, setting);
    const { code, out, err } = await apply();
    expect(code, out + err).toBe(0);
    expectRunningOn(to);
    expect(listNamed()).toEqual([]);
  },
);

it.each(GUARDED)('starts the old service again if it wrote as it stopped: %s/%s', async (folder, data, setting) => {
  const { sim, apply, from, expectRunningOn, writeAtStop } = await copyData(folder, data, setting);
  writeAtStop();
  await apply();
  expect(sim.deps.store.attempt('shop')?.lastFault?.code).toBe('DATA_LEFT_BEHIND');
  expectRunningOn(from);
});

it('names the data that changed at the stop if the stack only warns', async () => {
  const { apply, from, listNamed, writeAtStop } = await copyData('shop', 'db', 'warn');
  writeAtStop();
  await apply();
  expect(listNamed()).toMatchObject([{ location: { path: from } }]);
});

it.each([
  ['other content', (to: string) => writeFileSync(join(to, 'content'), '41')],
  ['a further file', (to: string) => writeFileSync(join(to, 'other'), '')],
  ['another mode of its folder', (to: string) => chmodSync(to, 0o711)],
  ['another mode', (to: string) => chmodSync(join(to, 'content'), 0o400)],
])('stops nothing for a copy with %s', async (_name, change) => {
  const { sim, apply, to } = await copyData('shop', 'db', 'refuse');
  change(to);
  expect((await apply()).code).not.toBe(0);
  expect(sim.world.mutatingCalls()).toEqual([]);
});
