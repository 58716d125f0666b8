// The judge of G2 and G3: stateful services append numbered records, and hold a lock on their data.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { getDataKey, listDataKeys, type Project } from '../model/project.ts';
import { type Container, getService, isRunning } from '../system/engine.ts';
import type { World } from '../system/world.ts';
import { Violation } from './violation.ts';

interface Place {
  readonly node: string;
  /** The volume's name, or else the folder's path. */
  readonly name: string;
  readonly path: string;
  /** The key in the project, or null once the same key no longer leads to this place. */
  readonly key: string | null;
}

/** The records that the running services see, by their number. */
export type Sightings = ReadonlyMap<number, Place>;

export const findDataMount = ({ Mounts }: Container) => Mounts.find(({ Destination }) => Destination === '/data');
const isWriter = (container: Container): boolean => isRunning(container) && findDataMount(container) !== undefined;
const parseNumbers = (text: string): number[] => (text.match(/^\d+$/gm) ?? []).map(Number);

export class Records {
  readonly #world: World;
  /** Where each acknowledged record was last seen. */
  readonly #places = new Map<number, Place>();
  #count = 0;
  /** The volume that was deleted by hand, until its loss is acknowledged. */
  #deleted: string | null = null;

  constructor(world: World) {
    this.#world = world;
  }

  /** Has every running stateful service write a record, also to a folder that backups may exclude. */
  async append(): Promise<void> {
    const { engine } = this.#world;
    for (const container of (await this.#world.listContainers()).filter(isWriter)) {
      const number = ++this.#count;
      const write = `mkdir -p /data/cache && echo ${number} | tee -a /data/records >>/data/cache/records && echo saved`;
      if ((await engine.ask(container, write)) === 'saved\n') this.#places.set(number, this.#locate(container, null));
    }
  }

  /** Adds a record to the data of a service that is down, so that this data differs from every archive. */
  appendOnDisk(container: Container, project: Project): void {
    const place = this.#locate(container, project);
    appendFileSync(this.#getFile(place), `${++this.#count}\n`);
    this.#places.set(this.#count, place);
  }

  /** Reads a file of records through the running services, and requires that none has ever lost its lock. */
  async read(project: Project, file = 'records'): Promise<Sightings> {
    const sightings = new Map<number, Place>();
    for (const container of (await this.#world.listContainers()).filter(isWriter)) {
      const question = `check_lock; cat /data/${file}; sed 's/^/lost by /' /data/lost-locks 2>/dev/null`;
      const answer = await this.#world.engine.ask(container, question);
      if (answer === null) throw new Violation('G6', `${getService(container)} does not answer`);
      if (answer.includes('lost by'))
        throw new Violation('G3', `two servers ran at once on the data of ${getService(container)}`);
      for (const number of parseNumbers(answer)) sightings.set(number, this.#locate(container, project));
    }
    return sightings;
  }

  /** Requires that each record is visible, or lies where the status says. */
  async check(project: Project): Promise<void> {
    const visible = await this.read(project);
    const status = await this.#readStatusText();
    await this.#checkVanished();
    for (const [number, place] of this.#places) {
      const seenAt = visible.get(number);
      if (seenAt) this.#places.set(number, seenAt);
      else if (!this.#liesAt(number, place)) throw new Violation('G2', `record ${number} is gone from ${place.name}`);
      else if (place.key !== null && !place.key.startsWith('anonymous') && listDataKeys(project).includes(place.key))
        throw new Violation('G2', `${place.key} is still declared, but record ${number} stayed in ${place.name}`);
      else if (!status.includes(place.name))
        throw new Violation('G2', `no service sees record ${number}, and the status does not name ${place.name}`);
    }
  }

  /** For a stack that cannot answer: requires that each record lies where it did, or in what a container now mounts. */
  async checkOnDisk(): Promise<void> {
    const containers = (await this.#world.listContainers()).filter(findDataMount);
    const mounted = containers.map((container) => this.#locate(container, null));
    await this.#checkVanished();
    for (const [number, place] of this.#places)
      if (![place, ...mounted].some((candidate) => this.#liesAt(number, candidate)))
        throw new Violation('G2', `record ${number} is gone from ${place.name}`);
  }

  /** Requires that no two nodes run a stateful service at the same moment. */
  async checkSingleCopy(): Promise<void> {
    const { engines, name } = this.#world;
    const { attic, cellar } = engines;
    if (!attic || !cellar) return;
    for (const engine of [attic, cellar, attic]) if (!(await engine.listContainers(name)).some(isWriter)) return;
    throw new Violation('G3', 'both nodes run the stack, each on a copy of its data');
  }

  /** A restore brings back the archived records, and replaces the later ones in the same storage on purpose. */
  noteRestore(archived: Sightings, project: Project, replaced: Sightings): void {
    const keys = listDataKeys(project);
    for (const [number, { key }] of this.#places)
      if (keys.includes(replaced.get(number)?.key ?? key ?? '')) this.#places.delete(number);
    for (const [number, place] of archived) this.#places.set(number, place);
  }

  noteDeletion(volume: string): void {
    this.#deleted = volume;
    for (const [number, { name }] of this.#places) if (name === volume) this.#places.delete(number);
  }

  noteDeletionResolved(): void {
    this.#deleted = null;
  }

  /** Requires that the status calls the deleted volume vanished, and nothing else. */
  async #checkVanished(): Promise<void> {
    const deleted = this.#deleted;
    const named = (await this.#world.readStatus())?.leftBehind?.filter(({ kind }) => kind === 'vanished') ?? [];
    const wrong = named.find(({ message }) => deleted === null || !message.includes(deleted));
    if (wrong) throw new Violation('G6', `the status reports a loss that is none: ${wrong.message}`);
    if (deleted !== null && named.length === 0)
      throw new Violation('G2', `the status does not name the deleted ${deleted}`);
  }

  /** Stops following the records that the status had named. */
  forgetAllBut(visible: Sightings): void {
    for (const number of this.#places.keys()) if (!visible.has(number)) this.#places.delete(number);
  }

  hasRecordsBelow(folder: string): boolean {
    return [...this.#places.values()].some(({ node, path }) => node === 'local' && path.startsWith(`${folder}/`));
  }

  #locate(container: Container, project: Project | null): Place {
    const { Name, Source } = findDataMount(container)!;
    const service = project?.services.find(({ name }) => name === getService(container));
    const known = [...this.#places.values()].findLast(({ path }) => path === Source);
    const key = service ? getDataKey(service) : (known?.key ?? null);
    return { node: this.#world.node, name: Name ?? Source, path: Source, key };
  }

  #getFile({ node, path }: Place): string {
    return join(this.#world.engines[node]!.disk, path, 'records');
  }

  #liesAt(number: number, place: Place): boolean {
    const file = this.#getFile(place);
    return existsSync(file) && parseNumbers(readFileSync(file, 'utf8')).includes(number);
  }

  /** Leaves out Windlass's records of deploys, which list every mount whether or not it is a warning. */
  async #readStatusText(): Promise<string> {
    return JSON.stringify({ ...(await this.#world.readStatus()), applied: null, attempt: null, lastRun: null });
  }
}
