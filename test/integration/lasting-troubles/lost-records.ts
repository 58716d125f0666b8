// Looks for each acknowledged record where an operator could: in the live data, in a place that the status or a request
// names, and in the archives.
import { globSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Scene } from './scene.ts';

const listFiles = (folder: string): readonly string[] => globSync('**', { cwd: folder }).map((path) => basename(path));

async function listInNamedPlaces(scene: Scene): Promise<readonly string[]> {
  scene.takeUnread();
  for (const id of scene.requests) await scene.run('requests', id);
  for (const { address } of scene.copies) await scene.run('get', address);
  const words = new Set(scene.takeUnread().split(/[^\w-]+/));
  const volumes = scene.copies.flatMap((copy) => [...copy.listVolumes()]);
  return volumes.filter(([name]) => words.has(name)).flatMap(([, folder]) => listFiles(folder));
}

export async function listLostRecords(scene: Scene): Promise<readonly string[]> {
  const { fleet } = scene;
  const live = scene.copies.flatMap((copy) => copy.listServed());
  let lost = scene.records.filter((record) => !live.includes(record));
  if (lost.length === 0) return [];
  const named = await listInNamedPlaces(scene);
  lost = lost.filter((record) => !named.includes(record));
  const archives: { id: string }[] = lost.length > 0 ? await fleet.readJson('backups', 'list') : [];
  for (const { id } of archives) {
    // An archive counts only for what can be extracted from it.
    const folder = join(fleet.dir, `extracted-${id}`);
    const { code } = await scene.run('backups', 'extract', id, 'volume:data', '--to', folder);
    const archived = code === 0 ? listFiles(folder) : [];
    lost = lost.filter((record) => !archived.includes(record));
    if (lost.length === 0) break;
  }
  return lost;
}
