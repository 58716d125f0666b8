// Backups of a stack whose deployed revision cannot be resolved any more, on the simulator.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { createAgeEnvelope } from '../../../src/adapters/vault/age.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { openContent } from '../../../src/operations/archive/sealed-content.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

async function deploy(web, overlayFiles, files = {}) {
  const overlay = mkdtempSync(join(memoryFolder(), 'wlt-overlay-'));
  const sim = new SimEnvironment();
  onTestFinished(() => {
    sim.dispose();
    rmSync(overlay, { recursive: true });
  });
  for (const [path, text] of Object.entries({ README: '', ...overlayFiles })) write(join(overlay, 'shop', path), text);
  sim.useOverlay(overlay);
  new SimArchives(sim).volumes.set('shop_data', { 'rows.txt': 'rows' });
  const services = {
    web: { image: 'windlass-test/busybox:1', ...web, volumes: ['data:/data', ...(web.volumes ?? [])] },
  };
  sim.source.push({ 'shop/compose.yaml': JSON.stringify({ services, volumes: { data: {} } }), ...files });
  expect((await sim.apply()).failures).toEqual(new Map());
  const envelope = createAgeEnvelope(openAgeIdentity({ directory: sim.dir, redactor: { add() {} } }));
  const notes = [];
  async function backUp() {
    const ctx = new OperationContext({ ...sim.deps, envelope });
    const { archive } = await sim.run(backup(ctx, 'shop', { signal, note: (line) => notes.push(line) }));
    return (await new ArchiveCatalog(sim.deps).show(archive)).read.manifest;
  }
  async function openFile({ path, blob }) {
    const sealed = await buffer(sim.deps.archives.store.readBlob(blob.digest));
    return String((await openContent({ ...sim.deps, envelope }, path, sealed)).bytes);
  }
  return { sim, notes, backUp, openFile, inOverlay: (path) => join(overlay, 'shop', path) };
}

it('archives the data and the last saved env file after that file was deleted, and runs no job', async () => {
  const hooks = 'apiVersion: windlass/v1\nkind: Stack\nhooks: { pre_backup: [{ job: dump }] }\n';
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo dumped\n';
  const files = { 'shop/stack.yaml': hooks, 'shop/dump.job.yaml': job };
  const t = await deploy({ env_file: 'app.env' }, { 'app.env': 'TOKEN=not-in-git\n' }, files);
  const before = await t.backUp();
  rmSync(t.inOverlay('app.env'));

  const after = await t.backUp();
  expect(after.payloads).toMatchObject([{ kind: 'volume', name: 'data' }]);
  const sealed = after.files.at(-1);
  expect(after.files).toEqual(before.files.with(-1, { ...before.files.at(-1), blob: sealed.blob }));
  expect(await t.openFile(sealed)).toBe('TOKEN=not-in-git\n');
  // A deploy by an earlier release recorded nothing, so the file comes from the last archive.
  t.sim.deps.state.stack.runningInputs.delete('shop');
  expect((await t.backUp()).files).toEqual(after.files);
  expect(after.mounts).toEqual(before.mounts);
  expect(t.notes).toContainEqual(expect.stringContaining('app.env'));
  expect(t.sim.deps.store.runs({ stack: 'shop', limit: 1 })[0].hooks).toEqual([]);
  expect(t.sim.world.container('shop-web-1').state).toBe('running');
});

it('stops nothing and fails if a mounted path is gone, because the service would not start again', async () => {
  const t = await deploy({ volumes: ['./key:/key:ro'] }, { key: 'secret' });
  rmSync(t.inOverlay('key'));
  await expect(t.backUp()).rejects.toMatchObject({ code: 'OVERLAY_UNAVAILABLE' });
});
