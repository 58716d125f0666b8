// One project on the engine: its files, its runs under plain Compose, and the verdicts on its containers and data.
import { randomBytes, randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { type ContainerView, requireSameView, selectService, type View } from '../histories/judges/views.ts';
import { Violation } from '../histories/judges/violation.ts';
import { type Container, Engine, isRunning } from '../histories/system/engine.ts';
import { run } from '../histories/system/run.ts';
import { takeSubnet } from '../histories/system/world.ts';
import { type Files, type Project, renderFiles, type Site, type Version } from './project.ts';
import { appendRecord, type Records, readRecords, requireRecords } from './records.ts';
import { readSights, selectServers } from './sight.ts';

const findDisk = (): string =>
  readdirSync('/sys/block')
    .map((name) => `/dev/${name}`)
    .find(existsSync)!;

/**
 * Once the container that `volumes_from` names is gone, Windlass declares the inherited mounts itself
 * (docs/design/compose.md). The mounts and their data must still be equal, but not the way in which the engine got them.
 */
function omitInheritance(actual: View, expected: View): [View, View] {
  const inherits = (view: View, service: string): boolean =>
    selectService(view, service).some(({ sight }) => sight?.includes('HostConfig.VolumesFrom'));
  const omit = (container: ContainerView): ContainerView => {
    const { service, sight } = container;
    if (!inherits(expected, service) || inherits(actual, service)) return container;
    return { ...container, sight: sight?.replace(/^(HostConfig\.VolumesFrom|options \/).*/gm, '') ?? null };
  };
  return [actual.map(omit), expected.map(omit)];
}

export class Subject {
  readonly project: Project;
  readonly site: Site;
  readonly engine = new Engine();
  /** What the containers of each version see under plain Compose. */
  readonly expected = new Map<Version, View>();
  /** What the containers saw at the last verdict. */
  view: View = [];
  /** What the data must hold at the next verdict. */
  records: Records = new Map();
  /** The faults of the present step after which the project can live on. */
  readonly faults: string[] = [];
  #recordCount = 0;

  constructor(project: Project, folder: string) {
    const name = `wll${randomBytes(3).toString('hex')}-${project.name}`;
    this.project = project;
    this.site = {
      name,
      subnet: takeSubnet(),
      port: randomInt(20_000, 30_000),
      hostFolder: join(folder, name),
      disk: findDisk(),
    };
  }

  /** Writes the project's folder below `root`. */
  writeFiles(root: string, files: Files): void {
    for (const [path, content] of Object.entries(files)) {
      const file = join(root, this.site.name, path);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, typeof content === 'string' ? content : stringify(content, { aliasDuplicateObjects: false }));
    }
  }

  writeVersion(root: string, version: Version): void {
    this.writeFiles(root, renderFiles(this.project, this.site, version));
  }

  writeUntracked(root: string, version: Version): void {
    this.writeFiles(root, this.project.untracked?.(version) ?? {});
  }

  /** Removes all that earlier runs of the project have left, and creates what it needs from outside. */
  async reset(): Promise<void> {
    await this.remove();
    this.view = [];
    this.records = new Map();
    mkdirSync(this.site.hostFolder, { recursive: true });
    for (const args of this.project.externals?.(this.site) ?? []) await run(['docker', ...args], '/');
  }

  async remove(): Promise<void> {
    await this.listContainers();
    await this.engine.removeAll(this.site.name);
    rmSync(this.site.hostFolder, { recursive: true, force: true });
  }

  /** Starts the version that lies below `root`, and notes what its containers see. */
  async composeUp(root: string, version: Version): Promise<void> {
    const { engine, site } = this;
    this.writeUntracked(root, version);
    await run(['docker', 'compose', '--progress', 'quiet', 'up', '--detach', '--build'], join(root, site.name));
    for (const { Id } of await this.listContainers()) {
      const { Config } = await engine.get(`/containers/${Id}/json`);
      if (!Config.OpenStdin && !Config.Tty) await engine.call('POST', `/containers/${Id}/wait`);
    }
    const view = await readSights(engine, site);
    const silent = view.find(({ sight }) => sight === null);
    if (silent) throw new Error(`${silent.service} does not answer with plain Compose`);
    this.expected.set(version, view);
  }

  listContainers(): Promise<Container[]> {
    return this.engine.listContainers(this.site.name);
  }

  async listServers(): Promise<Container[]> {
    return selectServers(this.engine, await this.listContainers());
  }

  async addRecord(): Promise<void> {
    this.records = await appendRecord(this.engine, await this.listServers(), `r${++this.#recordCount}`);
  }

  noteFault(judge: () => void): void {
    try {
      judge();
    } catch (error) {
      this.faults.push((error as Error).message);
    }
  }

  /** Requires that the project runs as `version` does under plain Compose, with all its data. Then adds to that data. */
  async check(version: Version): Promise<void> {
    const view = await this.#addCompletedOneShots(await readSights(this.engine, this.site));
    this.noteFault(() => requireSameView(...omitInheritance(view, this.expected.get(version)!)));
    await this.#requireNoCopy();
    requireRecords(await readRecords(this.engine, await this.listServers()), this.records);
    await this.addRecord();
    this.view = view;
  }

  /**
   * A completed one-shot does not run again only because its container is gone, so its last run counts
   * (docs/reference/healing.md#one-shot-services).
   */
  async #addCompletedOneShots(view: View): Promise<View> {
    const containers = await this.listContainers();
    const started = view.filter(({ id }) => containers.some(({ Id, State }) => Id === id && State !== 'created'));
    const hasExited = (sight: string | null): boolean => /^exited \d+$/m.test(sight ?? '');
    const gone = this.view.filter(({ service, sight }) => hasExited(sight) && !selectService(started, service).length);
    return [...view.filter(({ service }) => !selectService(gone, service).length), ...gone];
  }

  /** Finds the copy that a drill has left, and a part of the project that has become a stack of its own. */
  async #requireNoCopy(): Promise<void> {
    const { name } = this.site;
    const filters = encodeURIComponent(JSON.stringify({ name: [name] }));
    const containers: Container[] = await this.engine.get(`/containers/json?filters=${filters}`);
    const copy = containers
      .filter(isRunning)
      .find(({ Labels }) => (Labels['com.docker.compose.project'] ?? name) !== name);
    if (copy) throw new Violation('G3', `${copy.Names[0]} runs beside the project`);
  }
}
