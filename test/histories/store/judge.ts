// Compares what the controller says of its stores with what plain restic or tar gets out of them. Each function returns the
// faults that it finds.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { measureFolder } from './disk.ts';
import { PlainStore } from './plain-store.ts';
import { isGood, type ListedArchive, type StoreName, type StoreWorld } from './world.ts';

export type GoodArchives = Record<StoreName, ReadonlySet<string>>;

const MAX_SIZE_PERCENT = 130;

const toIds = (archives: readonly ListedArchive[]) => new Set(archives.map(({ id }) => id));

export class StoreJudge {
  readonly #world: StoreWorld;
  /** What the controller called good in each store at the last judgement. */
  #good: GoodArchives = { main: new Set(), offsite: new Set() };

  constructor(world: StoreWorld) {
    this.#world = world;
  }

  /** Judges the stores after an undisturbed night, in which the controller has checked them. */
  async judgeArchives(): Promise<string[]> {
    const world = this.#world;
    const listed = { main: await world.listArchives('main'), offsite: await world.listArchives('offsite') };
    const hasTwoCopies = toIds(listed.main).intersection(toIds(listed.offsite));
    const calledCopied = listed.main.filter(({ replicas }) => replicas?.includes('offsite'));
    this.#good = {
      main: toIds(listed.main.filter(isGood)),
      offsite: toIds([...listed.offsite.filter(isGood), ...calledCopied]),
    };
    const faults: string[] = [];
    for (const store of world.stores) {
      for (const id of [...world.contents.keys()].slice(-2))
        if (!this.#good[store].has(id)) faults.push(`${store} lacks a good copy of the recent archive ${id}`);
      const order = listed[store].filter(isGood).map(({ id }) => id);
      if (
        order.join() !==
        [...world.contents.keys()]
          .filter((id) => order.includes(id))
          .toReversed()
          .join()
      )
        faults.push(`${store} does not list its archives in the order in which they were made`);
      for (const archive of listed[store])
        if (!isGood(archive) && hasTwoCopies.has(archive.id))
          faults.push(`${archive.id} was not repaired in ${store}, although the other store has it`);
      faults.push(...(await this.#restoreAll(store)));
    }
    return faults;
  }

  /** After a trouble has passed, every archive that a store lists or should keep restores equal, and has no mark. */
  async judgeNothingLost(keepLast: number): Promise<string[]> {
    const world = this.#world;
    const faults: string[] = [];
    for (const store of world.stores) {
      const listed = await world.listArchives(store);
      const recent = [...world.contents.keys()].slice(-keepLast);
      // The trouble may have kept the newest archives from the replica, but it must still have those that it had.
      const owed = store === 'main' ? recent : recent.filter((id) => this.#good[store].has(id));
      this.#good[store] = toIds(listed).union(new Set(owed));
      for (const archive of listed) if (!isGood(archive)) faults.push(`${archive.id} is still marked in ${store}`);
      faults.push(...(await this.#restoreAll(store)));
    }
    return faults;
  }

  async #restoreAll(store: StoreName): Promise<string[]> {
    const plain = await PlainStore.download(this.#world, store);
    const faults: string[] = [];
    for (const id of this.#good[store]) {
      const content = await plain.restore(id).catch((error: Error) => error.message);
      if (content !== this.#world.contents.get(id))
        faults.push(`${id} does not restore equal from ${store}: ${content.slice(0, 600)}`);
    }
    return faults;
  }

  /** The stack's name must stand for the archive that was made last. */
  async judgeLatest(): Promise<string[]> {
    const { folder, stack, day } = this.#world;
    const target = join(folder, `extracted-${day}`);
    await this.#world.command('backups', 'extract', stack, 'data/day', '--to', target);
    const archived = readFileSync(join(target, 'day'), 'utf8');
    return archived === String(day) ? [] : [`the latest archive is that of day ${archived}`];
  }

  async judgeSpace(store: StoreName, note: (text: string) => void): Promise<string[]> {
    const { contents, disks } = this.#world;
    const kept = [...this.#good[store]];
    const freshBytes = await (await PlainStore.download(this.#world, store)).measureFresh(kept);
    const percent = Math.ceil((100 * measureFolder(disks[store].store)) / freshBytes);
    const summary = `${store} keeps ${kept.length} of ${contents.size} archives in ${percent} % of a fresh store`;
    note(summary);
    return percent > MAX_SIZE_PERCENT || kept.length > contents.size / 2 ? [summary] : [];
  }
}
