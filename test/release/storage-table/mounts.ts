// The kinds of mount in the storage table, and the judge of its cells. The judge asks only the containers.
import { expect } from 'vitest';

export interface Kind {
  readonly name: string;
  /** The mount's source. A suffix selects other storage. */
  source(suffix: string): string;
  /** The definition of a named volume. */
  volume?(suffix: string): object;
  /** Replaces the short syntax of the mount. */
  declare?(suffix: string): readonly (string | object)[];
  /** The file with the kind's data, below the mount. */
  readonly file?: string;
  /** Matches a report that says where the data is. */
  readonly location: RegExp;
}

export interface Subject {
  engine(...args: readonly string[]): Promise<string>;
  readonly container: string;
}

/** The service has it as a password, so Windlass masks every path that contains it. */
export const SECRET = 'private-name';

/** A longer name that begins alike is another location. */
const matchWord = (pattern: string): RegExp => new RegExp(`(?<![\\w-])(?:${pattern})(?![\\w-])`);

/** `folder` holds the host paths. On Swarm, a relative source is a config, and host paths cannot be backed up. */
export function listKinds(runtime: 'compose' | 'swarm', stack: string, folder: string): readonly Kind[] {
  const volume = (name: string, define: Kind['volume'] = () => ({})): Kind => ({
    name,
    source: (suffix) => name + suffix,
    volume: define,
    location: matchWord(`${stack}[_-]${name}`),
  });
  const external = (name: string) => volume(name, (suffix) => ({ external: true, name: `${stack}-${name}${suffix}` }));
  const path = (name: string, source: string): Kind => ({
    name,
    source: (suffix) => source + suffix,
    location: new RegExp(`/${source.split('/').at(-1)}(?![\\w-])(?<!/m/${name})`),
  });
  const anonymous = (name: string): Kind => ({
    name,
    source: (suffix) => suffix && `named-${name}`,
    location: new RegExp(`anonymous volume[^,;\\n]*/m/${name}|/m/${name} of [^,;\\n]*anonymous volume`),
  });
  const onCompose = [
    path('host', `${folder}/host`),
    path('masked-host', `${folder}/${SECRET}/masked-host`),
    path('project-folder', './folder'),
    { ...path('project-file', './file'), file: '' },
    path('shared-folder', '../shared'),
  ];
  return [
    volume('volume'),
    { ...volume('excluded-path'), file: 'cache/data', location: matchWord(`cache/\\*|${stack}_excluded-path`) },
    volume('device', (suffix) => ({ driver_opts: { type: 'none', o: 'bind', device: `${folder}/device${suffix}` } })),
    external('external'),
    external('unlisted-external'),
    path('unlisted-host', `${folder}/unlisted-host`),
    path('masked', `${folder}/${SECRET}/masked`),
    anonymous('anonymous'),
    { ...anonymous('image'), declare: (suffix) => (suffix ? ['named-image:/m/image'] : []) },
    {
      ...volume('subpath', () => ({ external: true, name: `${stack}-subpath` })),
      source: () => 'subpath',
      declare: (suffix) => [
        { type: 'volume', source: 'subpath', target: '/m/subpath', volume: { subpath: `part${suffix}` } },
      ],
    },
    // The kernel ignores the type of a bind mount, so these options need no server.
    volume('nfs', (suffix) => ({
      driver_opts: { type: 'nfs', o: 'addr=127.0.0.1,bind', device: `${folder}/nfs${suffix}` },
    })),
    ...(runtime === 'compose' ? onCompose : []),
  ];
}

export function declareMounts(kinds: readonly Kind[], suffix = '') {
  const hostPaths = kinds.flatMap(({ name, source }) => (['host', 'masked-host'].includes(name) ? source(suffix) : []));
  return {
    mounts: kinds.flatMap(
      ({ name, source, declare }) => declare?.(suffix) ?? [source(suffix), `/m/${name}`].filter(Boolean).join(':'),
    ),
    volumes: Object.fromEntries([
      ...kinds.flatMap(({ source, volume }) => (volume ? [[source(suffix), volume(suffix)]] : [])),
      ...(suffix ? ['named-anonymous', 'named-image'].map((name) => [name, {}]) : []),
    ]),
    backup: {
      exclude: { 'excluded-path': ['cache/*'] },
      externalVolumes: ['external', 'subpath'],
      ...(hostPaths.length > 0 && { hostPaths }),
    },
  };
}

const toPath = ({ name, file = 'data' }: Kind): string => `/m/${name}${file && `/${file}`}`;

export class MountTable {
  readonly #kinds: readonly Kind[];
  /** The kinds that the test has emptied on purpose. */
  readonly #cleared = new Set<string>();
  readonly #volumes = new Set<string>();

  constructor(kinds: readonly Kind[]) {
    this.#kinds = kinds;
  }

  /** Whether a container has mounted the volume, so that the test may remove it. */
  hasSeen = (volume: string): boolean => this.#volumes.has(volume);

  async write({ engine, container }: Subject, value: string): Promise<void> {
    const script = `for path; do mkdir -p "\${path%/*}"; echo ${value} >"$path"; done`;
    await engine('exec', container, 'sh', '-ec', script, '-', ...this.#kinds.map(toPath));
    this.#cleared.clear();
  }

  async clear({ engine, container }: Subject, names: readonly string[]): Promise<void> {
    await engine('exec', container, 'rm', ...names.map((name) => `/m/${name}/data`));
    for (const name of names) this.#cleared.add(name);
  }

  listNamed = (report: string): readonly string[] =>
    this.#kinds.flatMap(({ name, location }) => (location.test(report) ? name : []));

  /** Each kind must hold `value`, except that the report must name the location of those in `named`. */
  async expectRow(
    { engine, container }: Subject,
    value: string | ((kind: string) => string),
    report: string,
    named: readonly string[] | 'all' = [],
  ): Promise<void> {
    const names = await engine('inspect', '--format', '{{range .Mounts}}{{.Name}} {{end}}', container);
    for (const name of names.split(' ').filter(Boolean)) this.#volumes.add(name);
    const kinds = this.#kinds.filter(({ name }) => !this.#cleared.has(name));
    const script = 'for path; do echo "=$(cat "$path" 2>/dev/null)"; done';
    const found = (await engine('exec', container, 'sh', '-c', script, '-', ...kinds.map(toPath))).split('\n');
    const judge = ({ name, location }: Kind, index: number): string => {
      if (found[index] === `=${typeof value === 'string' ? value : value(name)}`) return 'intact';
      return location.test(report) ? 'named' : `silent, with ${found[index]}`;
    };
    expect(Object.fromEntries(kinds.map((kind, index) => [kind.name, judge(kind, index)])), report).toEqual(
      Object.fromEntries(kinds.map(({ name }) => [name, named === 'all' || named.includes(name) ? 'named' : 'intact'])),
    );
  }
}
