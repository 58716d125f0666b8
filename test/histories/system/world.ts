// Everything that one history runs on: a folder, a repository, the engines and the program under test.
import { randomBytes, randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type HostSet, startHosts } from '../../hosts/host-set.ts';
import type { Project } from '../model/project.ts';
import { IMAGES, PROFILE, renderCompose, renderSettings, type Site } from '../model/render.ts';
import { type Container, Engine } from './engine.ts';
import { addSettings, runProtect, type Settings } from './protection.ts';
import { Repository } from './repository.ts';
import { type StackStatus, Windlass } from './windlass.ts';

export interface Version {
  readonly commit: string;
  readonly project: Project;
}

/** How a person starts the project with plain Compose. */
export interface Invocation {
  readonly flags: readonly string[];
  readonly variables: Readonly<Record<string, string>>;
  /** The untracked files of the stack's folder. */
  readonly files: Readonly<Record<string, string>>;
}

export const REMOTE_NODES = ['attic', 'cellar'] as const;

let nextSubnet = randomInt(2 ** 10);

/** Returns the first three parts of a subnet that no other history has. */
export function takeSubnet(): string {
  const index = nextSubnet++ % 2 ** 10;
  return `10.${212 + (index >> 8)}.${index & 255}`;
}

export const getProfileFlags = ({ isProfileOn }: Project): string[] => (isProfileOn ? ['--profile', PROFILE] : []);

export class World {
  /** Part of the name of everything that this history puts on an engine. */
  readonly id = `wlh${randomBytes(4).toString('hex')}`;
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlh-')));
  readonly site: Site = {
    folder: `${this.id}-shop`,
    subnet: takeSubnet(),
    hostData: join(this.folder, 'host-data'),
    jobLog: join(this.folder, 'job-log'),
  };
  readonly repository = new Repository(join(this.folder, 'fleet'), this.site.folder);
  readonly windlass = new Windlass(this.folder);
  readonly engines: Record<string, Engine> = { local: new Engine() };
  readonly versions: Version[] = [];
  /** The name of the stack and of its Compose project. */
  name = this.site.folder;
  node = 'local';
  invocation: Invocation = { flags: [], variables: {}, files: {} };
  /** The settings of stack.yaml that say how the project was started. */
  declared: object = {};
  /** What `protect` has written to stack.yaml, or null if it has not run. */
  protection: Settings | null = null;
  #hosts: HostSet | null = null;

  get stack(): string {
    return this.node === 'local' ? this.name : `${this.name}@${this.node}`;
  }

  get engine(): Engine {
    return this.engines[this.node]!;
  }

  get head(): Version {
    return this.versions.at(-1)!;
  }

  async create(node: string): Promise<void> {
    this.node = node;
    mkdirSync(this.site.hostData);
    await this.repository.create(join(this.folder, 'anna'));
    if (node === 'local') return;
    this.#hosts = await startHosts(REMOTE_NODES, { images: IMAGES });
    for (const { name, directAddress, disk } of Object.values(this.#hosts.hosts))
      this.engines[name] = new Engine(directAddress, disk);
  }

  /** Commits a policy with one signer, and starts the controller. */
  async startController(settings: object = {}): Promise<void> {
    const { repository, windlass, folder, site } = this;
    const anchor = await windlass.runIn(
      repository.path,
      'trust',
      'init',
      '--admin',
      `anna=${join(folder, 'anna.pub')}`,
    );
    await this.noteCommit();
    const hosts = Object.values(this.#hosts?.hosts ?? {});
    windlass.configure(
      {
        sources: [{ url: repository.path, ref: 'main' }],
        archives: { directory: join(folder, 'archives'), hostRoots: [site.hostData] },
        nodes: Object.fromEntries(hosts.map((host) => [host.name, host.getSettings()])),
        ...settings,
      },
      anchor,
    );
    windlass.start();
  }

  async commit(project: Project, message: string): Promise<void> {
    const files = { ...renderCompose(project, this.site), ...renderSettings(project, this.site, this.declared) };
    if (this.protection) files['stack.yaml'] = addSettings(files['stack.yaml'] as string, this.protection);
    this.versions.push({ commit: await this.repository.commit(files, message), project });
  }

  /** Runs `protect`, and commits its settings. All later commits keep them. */
  async protect(): Promise<void> {
    this.protection = await runProtect(this.windlass, this.repository, this.site.folder);
    await this.commit(this.head.project, 'Protect the data');
  }

  /** Records a commit that a command made, and that leaves the project as it was. */
  async noteCommit(): Promise<void> {
    this.versions.push({ commit: await this.repository.readHead(), project: this.head.project });
  }

  listContainers(): Promise<Container[]> {
    return this.engine.listContainers(this.name);
  }

  readStatus(): Promise<StackStatus | null> {
    return this.windlass.readStatus(this.stack);
  }

  async close(): Promise<void> {
    await this.windlass.kill();
    await this.#hosts?.stop();
    await this.engines.local!.removeAll(this.id);
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
