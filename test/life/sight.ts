// Reads what a project's containers see from inside and how the engine has set them up, as a view of the histories' judge.
// Plain Compose runs the project under the same name, so only IDs, dynamic addresses and the host's paths may differ.
import type { ContainerView, View } from '../histories/judges/views.ts';
import { type Container, type Engine, getService, isRunning } from '../histories/system/engine.ts';
import type { Site } from './project.ts';
import { FOR_EACH_DATA_MOUNT } from './records.ts';

const PROBE = [
  'see',
  `echo "$loaded" | sed 's/^/at its start: /'`,
  `grep -H '' /proc/sys/kernel/hostname /proc/sys/kernel/domainname /proc/self/limits /proc/self/oom_score_adj /etc/hosts`,
  `grep -H '' /dev/shm/hook-* 2>/dev/null`,
  `grep '^[a-z]' /etc/resolv.conf`,
  `grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status`,
  'echo interfaces $(ls /sys/class/net | grep -v ^[bdv])',
  'for peer in $PEERS; do ping -c 1 -W 5 $peer >/dev/null 2>&1; echo "ping $peer: $?"; done',
  'for kind in net pid ipc; do readlink /proc/self/ns/$kind; done',
].join('; ');

/** Labels that record where and by what a thing was created. */
const BOOKKEEPING = /^(dev\.windlass\.|com\.docker\.compose\.(?!project$|service$|network$|volume$))/;

const KEY_LABEL = 'com.docker.compose.volume';

const omitBookkeeping = (labels: object | null): object =>
  Object.fromEntries(Object.entries(labels ?? {}).filter(([key]) => !BOOKKEEPING.test(key)));

/** Gives one line for each value. The order of a list does not count, and neither do empty values. */
function flatten(path: string, value: unknown): string[] {
  if (Array.isArray(value)) return value.map((item) => `${path}: ${JSON.stringify(item)}`);
  if (typeof value !== 'object') return value ? [`${path}: ${JSON.stringify(value)}`] : [];
  return Object.entries(value ?? {}).flatMap(([key, child]) => flatten(`${path}.${key}`, child));
}

async function describeMount(engine: Engine, mount: Container['Mounts'][number] & Record<string, unknown>) {
  const { Type, Name, Destination, RW, Propagation } = mount;
  const lines = flatten(`mount ${Destination}`, { Type, RW, Propagation });
  if (Type !== 'volume') return lines;
  const { Driver, Options, Labels } = await engine.get(`/volumes/${Name}`);
  const isAnonymous = /^[0-9a-f]{64}$/.test(Name!);
  // Several keys may give one `name`, and Compose then labels the volume with any of them.
  const key = Labels?.[KEY_LABEL];
  const labels = omitBookkeeping({ ...Labels, [KEY_LABEL]: key && (Name!.endsWith(`_${key}`) ? key : 'a key') });
  return [...lines, ...flatten(`volume ${Destination}`, { Name, Driver, Options, Labels: !isAnonymous && labels })];
}

async function describeNetwork(engine: Engine, name: string, endpoint: Record<string, unknown>): Promise<string[]> {
  const { Aliases, Links, IPAMConfig, IPAddress, MacAddress, DriverOpts, GwPriority } = endpoint;
  const { Driver, Options, IPAM, Internal, Attachable, EnableIPv6, Labels } = await engine.get(`/networks/${name}`);
  const network = { Driver, Options, IPAM, Internal, Attachable, EnableIPv6, Labels: omitBookkeeping(Labels) };
  const own = { Aliases, Links, IPAMConfig, IPAddress, MacAddress, DriverOpts, GwPriority };
  return flatten(`network ${name}`, { ...network, ...own });
}

async function readContainer(engine: Engine, container: Container, token: string): Promise<ContainerView> {
  const { Config, HostConfig, Mounts, NetworkSettings, State, Created } = await engine.get(
    `/containers/${container.Id}/json`,
  );
  const lines = [
    ...flatten('Config', { ...Config, Labels: omitBookkeeping(Config.Labels), Cmd: JSON.stringify(Config.Cmd) }),
    ...flatten('HostConfig', { ...HostConfig, Binds: null, Mounts: null }),
    `${State.Status} ${State.ExitCode}`,
  ];
  for (const { Source: _, ...options } of HostConfig.Mounts ?? []) {
    // Compose passes the labels of an anonymous volume only to the container for which the volume is created.
    const VolumeOptions = { ...options.VolumeOptions, Labels: null };
    lines.push(...flatten(`options ${options.Target}`, { ...options, VolumeOptions, Type: null, Target: null }));
  }
  for (const mount of Mounts) lines.push(...(await describeMount(engine, mount)));
  for (const [name, endpoint] of Object.entries(State.Running ? NetworkSettings.Networks : {}))
    lines.push(...(await describeNetwork(engine, name, endpoint as Record<string, unknown>)));

  let answer: string | null = '';
  const listWriters = `${FOR_EACH_DATA_MOUNT} grep -l ${token} $mount/written-by-* 2>/dev/null; done`;
  if (Config.OpenStdin) answer = State.Running ? await engine.ask(container, `${PROBE}; ${listWriters}`) : null;
  else if (!Config.Tty) answer = (await engine.readLog(container)).split('RUN\n').at(-1)!;
  return {
    id: container.Id,
    service: getService(container),
    createdMs: Date.parse(Created),
    definition: container.Labels['com.docker.compose.config-hash']!,
    sight: answer === null ? null : [answer, ...lines].join('\n'),
    version: '',
  };
}

/** By short ID. It keeps removed containers, because a completed one-shot still names the one that it has joined. */
const servicesById = new Map<string, string>();

/** Replaces what differs between two runs of plain Compose. */
function generalize(sight: string, view: View, { name, subnet }: Site): string {
  const listServices = (test: (container: ContainerView) => boolean | undefined): string =>
    [...new Set(view.filter(test).map(({ service }) => service))].sort().join('+');
  const isFixed = (address: string): boolean => address.startsWith(`${subnet}.`) && Number(address.split('.')[3]) < 128;
  const lines = sight
    .replace(
      /^(net|pid|ipc):\[\d+\]$/gm,
      (line, kind) => `${kind} of ${listServices((it) => it.sight?.includes(line))}`,
    )
    .replace(/\b[0-9a-f]{12}([0-9a-f]{52})?\b/g, (id) => `ID(${servicesById.get(id.slice(0, 12)) ?? ''})`)
    .replace(/\b(10|172)(\.\d+){3}\b/g, (address) => (isFixed(address) ? address : 'dynamic'))
    .replace(/"(?!02:00:)([0-9a-f]{2}:){5}[0-9a-f]{2}"/g, 'dynamic')
    .replace(new RegExp(`(${name}-[a-z]+)-\\d+\\b`, 'g'), '$1-N')
    .split('\n');
  return lines.sort().join('\n');
}

/** Each server first writes to its data, so that the view also shows which mounts share their files. */
export async function readSights(engine: Engine, site: Site): Promise<View> {
  const containers = await engine.listContainers(site.name);
  for (const container of containers) servicesById.set(container.Id.slice(0, 12), getService(container));
  const token = crypto.randomUUID();
  for (const container of await selectServers(engine, containers)) {
    const file = `$mount/written-by-${getService(container)}-\${mount##*/}`;
    await engine.ask(container, `${FOR_EACH_DATA_MOUNT} echo ${token} >${file}; done`);
  }
  const view = await Promise.all(containers.map((container) => readContainer(engine, container, token)));
  return view.map((container) => ({ ...container, sight: container.sight && generalize(container.sight, view, site) }));
}

/** Selects the running containers that answer questions. */
export async function selectServers(engine: Engine, containers: readonly Container[]): Promise<Container[]> {
  const servers: Container[] = [];
  for (const container of containers.filter(isRunning))
    if ((await engine.get(`/containers/${container.Id}/json`)).Config.OpenStdin) servers.push(container);
  return servers;
}
