// Moves data on the simulator: the text of volumes, and real folders.
import { cpSync, existsSync, globSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Fault } from '../../src/core/fault.ts';
import type { DataLocation, DataMover, MoveMethod } from '../../src/ports/data-mover.ts';

export class SimDataMover {
  /** `refused` promises a rename that the file system then refuses. `none` is a host without any exact access. */
  method: MoveMethod | 'refused' | 'none' = 'rename';
  /** The volumes whose directory has been renamed away. */
  readonly renamedAway = new Set<string>();
  /** The size of every folder. */
  folderBytes = 0;
  readonly readOnly = new Set<string>();
  readonly #data: Map<string, string>;
  readonly #exists: (volume: string) => boolean;

  constructor(data: Map<string, string>, exists: (volume: string) => boolean) {
    this.#data = data;
    this.#exists = exists;
  }

  /** `halfway` is called in the middle of each copy, and may throw. */
  open(halfway: () => void): DataMover {
    const data = this.#data;
    const { readOnly } = this;
    const findContents: DataMover['findContents'] = async (location) => {
      if (location.kind !== 'volume') {
        if (!existsSync(location.path)) return 'missing';
        return lstatSync(location.path).isDirectory() && readdirSync(location.path).length === 0 ? 'empty' : 'filled';
      }
      if (!this.#exists(location.name)) throw new Fault('PAYLOAD_MISSING', `there is no volume ${location.name}`);
      if (this.method === 'copy') return 'unknown';
      return this.renamedAway.has(location.name) ? 'missing' : data.get(location.name) ? 'filled' : 'empty';
    };
    const move = async (from: DataLocation, to: DataLocation, signal: AbortSignal, keepsSource: boolean) => {
      const isFilled = to.kind === 'volume' ? data.has(to.name) : (await findContents(to, signal)) === 'filled';
      if (isFilled) throw new Error('the destination was not cleared');
      if ((await findContents(from, signal)) === 'missing') throw new Error('the source is missing');
      if (from.kind === 'volume' && to.kind === 'volume') {
        await findContents(to, signal);
        const text = data.get(from.name) ?? '';
        this.renamedAway.delete(to.name);
        if (keepsSource) {
          data.set(to.name, `part of ${text}`);
          halfway();
        } else {
          data.delete(from.name);
          this.renamedAway.add(from.name);
        }
        data.set(to.name, text);
      } else if (from.kind !== 'volume' && to.kind !== 'volume') {
        mkdirSync(dirname(to.path), { recursive: true });
        if (!keepsSource) return renameSync(from.path, to.path);
        if (from.kind === 'folder') mkdirSync(join(to.path, 'partial'), { recursive: true });
        halfway();
        rmSync(to.path, { recursive: true, force: true });
        cpSync(from.path, to.path, { recursive: true });
      } else throw new Error('the simulator cannot move between a volume and a folder');
    };
    return {
      findMoveMethod: async () =>
        this.method === 'none'
          ? { obstacle: 'no helper image is configured' }
          : this.method === 'copy'
            ? 'copy'
            : 'rename',
      findContents,
      measureData: async (location) => (location.kind === 'volume' ? null : this.folderBytes),
      async clearData(location) {
        if (location.kind === 'volume' && readOnly.has(location.name)) throw new Fault('PAYLOAD_FAILED', 'read-only');
        if (location.kind === 'volume') data.delete(location.name);
        else if (location.kind === 'file') rmSync(location.path, { recursive: true, force: true });
        else if (existsSync(location.path))
          for (const name of readdirSync(location.path)) rmSync(join(location.path, name), { recursive: true });
      },
      hasSameData: async (first, second) =>
        first.kind === 'volume' && second.kind === 'volume' && data.get(first.name) === data.get(second.name),
      removePath: async ({ path }) => rmSync(path, { recursive: true, force: true }),
      renameData: async (from, to, signal) => {
        if (this.method === 'refused') return false;
        await move(from, to, signal, false);
        return true;
      },
      copyData: (from, to, signal) => move(from, to, signal, true).then(() => []),
      // The text of a volume has no paths.
      findMatch: async (location, glob) =>
        location.kind !== 'volume' && globSync(glob, { cwd: location.path }).length > 0,
      findFile: async (location, names) =>
        location.kind === 'volume'
          ? null
          : (globSync(
              names.map((name) => `**/${name}`),
              { cwd: location.path },
            )[0] ?? null),
      findNames: async () => [],
      findSqliteFiles: async () => [],
      digestSqliteFiles: async () => new Map(),
      async copyMatches(from, to, globs) {
        if (from.kind === 'volume' || to.kind === 'volume') return;
        for (const path of globSync([...globs], { cwd: from.path })) {
          cpSync(join(from.path, path), join(to.path, path), { recursive: true });
          halfway();
        }
      },
    };
  }
}
