// The JobRunner port on the Docker Engine API: creates, watches, stops and removes job containers.

import { posix } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { JobState } from '../../ports/hooks.ts';
import type { OneShotInput, OneShots } from '../../ports/one-shots.ts';
import type { LogLine } from '../../ports/runtime.ts';
import { type ApiClient, openApiClient } from './api-client.ts';
import { type Environment, findHost } from './host.ts';
import { toEngineMounts } from './job-mounts.ts';
import { FrameReader } from './lines.ts';
import {
  isBelow,
  jobLabels,
  type OneShotFile,
  type OneShotMount,
  type OneShotSpec,
  oneShotSpec,
} from './one-shot-spec.ts';
import { type ApiContainer, composeLabel } from './reading.ts';
import { chownVolumeRoot } from './volume-owner.ts';

// biome-ignore lint/suspicious/noExplicitAny: a resolved project, as JSON
type ComposeJson = any;

export interface OneShotsOptions {
  /** The engine address. By default it is resolved as the Docker CLI does. */
  readonly host?: string;
  readonly clock: Clock;
  readonly environment?: Environment;
  readonly callMs?: number;
}

const DEFAULT_CALL_MS = 30_000;
const STOP_GRACE_SECONDS = 5;
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
const POLL_MS = 100;

interface ApiContainerState {
  readonly Status: string;
  readonly Running: boolean;
  readonly ExitCode: number;
  readonly FinishedAt: string;
}

export function openOneShots(options: OneShotsOptions): OneShots {
  const { clock } = options;
  const environment = options.environment ?? process.env;
  const callMs = options.callMs ?? DEFAULT_CALL_MS;
  const host =
    options.host === undefined
      ? findHost(environment)
      : { ...findHost({ ...environment, DOCKER_HOST: options.host }), url: options.host };
  const client = openApiClient(host, { deadlineMs: callMs, maxBytes: MAX_RESPONSE_BYTES, maxSockets: 8 });
  const path = (name: string, rest = '') => `/containers/${encodeURIComponent(name)}${rest}`;

  async function inspectState(name: string, signal: AbortSignal): Promise<ApiContainerState | null> {
    try {
      return (await client.json<{ State: ApiContainerState }>({ method: 'GET', path: path(name, '/json'), signal }))
        .State;
    } catch (error) {
      if (error instanceof Fault && error.data['status'] === 404) return null;
      throw error;
    }
  }

  async function listContainers(labels: readonly string[], signal: AbortSignal): Promise<readonly ApiContainer[]> {
    const filters = JSON.stringify({ label: labels });
    return client.json({ method: 'GET', path: '/containers/json', query: { all: 1, filters }, signal });
  }

  async function waitFor(description: string, signal: AbortSignal, isDone: () => Promise<boolean>): Promise<void> {
    const untilMs = clock.nowMs() + callMs;
    while (!(await isDone())) {
      if (clock.nowMs() > untilMs) throw new Fault('ENGINE_TIMEOUT', `timed out waiting for ${description}`);
      await clock.sleep(POLL_MS, signal);
    }
  }

  async function remove(name: string, signal: AbortSignal): Promise<void> {
    // `v` removes the container's anonymous volumes. Docker never removes named volumes this way.
    await client
      .send({ method: 'DELETE', path: path(name), query: { force: true, v: true }, accept: [404], signal })
      .catch((error: unknown) => {
        if (!(error instanceof Fault) || !/already in progress/.test(error.message)) throw error;
      });
    await waitFor(`the removal of ${name}`, signal, async () => (await inspectState(name, signal)) === null);
  }

  const startContainer = (name: string, signal: AbortSignal) =>
    client.send({ method: 'POST', path: path(name, '/start'), accept: [304], signal });

  /** A service without a container has no anonymous volumes yet, and its other mounts are in `spec.mounts`. */
  async function resolveVolumesFrom(input: OneShotInput, spec: OneShotSpec, signal: AbortSignal): Promise<string[]> {
    const labels = [`${composeLabel.project}=${input.desired.project}`, `${composeLabel.oneOff}=False`];
    const entries: string[] = [];
    for (const { kind, name, readOnly } of spec.volumesFrom) {
      const container =
        kind === 'container'
          ? name
          : (await listContainers([...labels, `${composeLabel.service}=${name}`], signal))[0]?.Id;
      if (container !== undefined) entries.push(readOnly ? `${container}:ro` : container);
    }
    return entries;
  }

  async function start(input: OneShotInput, signal: AbortSignal): Promise<void> {
    const existing = await inspectState(input.name, signal);
    if (existing !== null && existing.Status !== 'created') return;
    // A container that never started may lack its files, so it is recreated. Remove only containers of this project and
    // this controller: another controller on the same engine may use the same stack or project name.
    const ownerLabels = [`${jobLabels.owner}=${input.owner}`, `${composeLabel.project}=${input.desired.project}`];
    for (const { Id, Labels } of await listContainers(ownerLabels, signal))
      if (isBelow(input.home, Labels)) await remove(Id, signal);
    const spec = oneShotSpec(input);
    const mounts = {
      ...toEngineMounts(spec.mounts, (await client.version()).api),
      VolumesFrom: await resolveVolumesFrom(input, spec, signal),
    };
    for (const key of spec.networks) await ensureNetwork(client, input, spec, key, signal);
    for (const mount of spec.mounts) if (mount.key !== null) await ensureVolume(client, input, spec, mount, signal);
    const [first, ...others] = spec.networks.map((key) => getNetworkName(input, spec, key));
    const { Id: id } = await client.json<{ Id: string }>({
      method: 'POST',
      path: '/containers/create',
      query: { name: spec.name },
      body: buildCreateRequest(spec, mounts, first ?? (await resolveNetworkMode(client, input, spec, signal))),
      signal,
    });
    // Older engines accept only one network at creation, so the others are connected afterwards.
    for (const network of others)
      await client.send({
        method: 'POST',
        path: `/networks/${encodeURIComponent(network)}/connect`,
        body: { Container: id },
        signal,
      });
    if (spec.files.length > 0)
      await client.send({
        method: 'PUT',
        path: path(id, '/archive'),
        query: { path: '/' },
        body: packJobFiles(spec.files),
        signal,
      });
    await startContainer(id, signal);
  }

  async function watch(name: string, onLine: (line: LogLine) => void, signal: AbortSignal): Promise<number> {
    const body = await client.stream({
      method: 'GET',
      path: path(name, '/logs'),
      query: { stdout: true, stderr: true, follow: true, tail: 'all' },
      signal,
    });
    const reader = new FrameReader();
    try {
      for await (const chunk of body as AsyncIterable<Buffer>) for (const line of reader.push(chunk)) onLine(line);
      for (const line of reader.flush()) onLine(line);
    } catch (error) {
      signal.throwIfAborted();
      throw new Fault('ENGINE_UNREACHABLE', `lost the connection to the Docker engine while job ${name} was running`, {
        cause: error,
      });
    } finally {
      body.destroy();
    }
    // The log stream closes shortly before the engine records the exit code. It also closes when the engine stops.
    let exitCode: number | null = null;
    await waitFor(`job ${name} to exit`, signal, async () => {
      const state = await inspectState(name, signal);
      if (state === null) throw new Fault('ENGINE_REFUSED', `container ${name} was removed while its job was running`);
      if (!state.Running) exitCode = state.ExitCode;
      return exitCode !== null;
    });
    return exitCode ?? -1;
  }

  return {
    start,
    watch,
    async find(name, signal): Promise<JobState> {
      const state = await inspectState(name, signal);
      if (state === null) return { kind: 'absent' };
      if (state.Running || state.Status === 'restarting') return { kind: 'running' };
      return state.Status === 'created' ? { kind: 'created' } : { kind: 'ended', exitCode: state.ExitCode };
    },
    async kill(name, signal) {
      await client
        .send({
          method: 'POST',
          path: path(name, '/stop'),
          query: { t: STOP_GRACE_SECONDS },
          accept: [304, 404],
          deadlineMs: callMs + STOP_GRACE_SECONDS * 1_000,
          signal,
        })
        .catch((error: unknown) => {
          // A paused or stuck container cannot be stopped, so it is killed below.
          if (!(error instanceof Fault) || error.code !== 'ENGINE_REFUSED') throw error;
        });
      await waitFor(`container ${name} to stop`, signal, async () => {
        const state = await inspectState(name, signal);
        if (!state?.Running) return true;
        await client.send({
          method: 'POST',
          path: path(name, '/kill'),
          query: { signal: 'KILL' },
          accept: [404, 409],
          signal,
        });
        return false;
      });
    },
    remove,
    async expired(home, nowMs, signal) {
      const names: string[] = [];
      for (const { Id, Labels } of await listContainers([jobLabels.ttl], signal)) {
        if (!isBelow(home, Labels)) continue;
        const state = await inspectState(Id, signal);
        const ttlMs = Number(Labels?.[jobLabels.ttl]);
        // A container that is still being created has no finish time.
        const hasEnded = state?.Status === 'exited' || state?.Status === 'dead';
        if (hasEnded && Date.parse(state.FinishedAt) + ttlMs <= nowMs) names.push(Id);
      }
      return names;
    },
    close: () => client.close(),
  };
}

function buildCreateRequest(spec: OneShotSpec, mounts: object, networkMode: string): ComposeJson {
  const { service } = spec;
  return {
    Image: spec.image,
    ...(spec.entrypoint === null ? {} : { Entrypoint: spec.entrypoint.length === 0 ? [''] : spec.entrypoint }),
    ...(spec.command === null ? {} : { Cmd: spec.command }),
    User: spec.user,
    WorkingDir: spec.workingDir,
    Env: Object.entries(spec.environment).map(([name, value]) => `${name}=${value}`),
    Labels: spec.labels,
    Healthcheck: { Test: ['NONE'] },
    Tty: false,
    HostConfig: {
      NetworkMode: networkMode,
      ...mounts,
      RestartPolicy: { Name: 'no' },
      // An init process reaps the orphaned children of a script.
      Init: true,
      // Hook signals, and the outcome after a crash, are read from the log, so the service's log driver is not used.
      LogConfig: { Type: 'json-file', Config: { 'max-size': '64m', 'max-file': '2' } },
      Privileged: service.privileged === true,
      ReadonlyRootfs: service.read_only === true,
      CapAdd: service.cap_add ?? null,
      CapDrop: service.cap_drop ?? null,
      SecurityOpt: service.security_opt ?? null,
      GroupAdd: (service.group_add ?? []).map(String),
      ExtraHosts: (service.extra_hosts ?? []).map((entry: string) => entry.replace('=', ':')),
      Dns: service.dns ?? [],
      DnsSearch: service.dns_search ?? [],
      DnsOptions: service.dns_opt ?? [],
      ...(service.userns_mode ? { UsernsMode: service.userns_mode } : {}),
      ...(service.shm_size ? { ShmSize: Number(service.shm_size) } : {}),
      Tmpfs: Object.fromEntries(
        [service.tmpfs ?? []].flat().map((entry: string) => {
          const [target = '', ...rest] = entry.split(':');
          return [target, rest.join(':')];
        }),
      ),
    },
  };
}

function getNetworkName(input: OneShotInput, spec: OneShotSpec, key: string): string {
  return spec.project.networks[key].name ?? `${input.desired.project}_${key}`;
}

async function resolveNetworkMode(
  client: ApiClient,
  input: OneShotInput,
  spec: OneShotSpec,
  signal: AbortSignal,
): Promise<string> {
  const parent = /^service:(.+)$/.exec(spec.networkMode ?? '')?.[1];
  if (parent === undefined) return spec.networkMode ?? 'none';
  const label = [`${composeLabel.project}=${input.desired.project}`, `${composeLabel.service}=${parent}`];
  const [found] = await client.json<readonly ApiContainer[]>({
    method: 'GET',
    path: '/containers/json',
    query: { filters: JSON.stringify({ label: [...label, `${composeLabel.oneOff}=False`] }) },
    signal,
  });
  if (!found)
    throw new Fault('ENGINE_REFUSED', `the job shares the network of service ${parent}, which is not running`);
  return `container:${found.Id}`;
}

/** Creates a missing network with Compose's labels and config hash, so that a later `up` adopts it. */
async function ensureNetwork(
  client: ApiClient,
  input: OneShotInput,
  spec: OneShotSpec,
  key: string,
  signal: AbortSignal,
): Promise<void> {
  const name = getNetworkName(input, spec, key);
  const existing = await client.json<readonly { readonly Name: string }[]>({
    method: 'GET',
    path: '/networks',
    query: { filters: JSON.stringify({ name: [name] }) },
    signal,
  });
  if (existing.some((network) => network.Name === name)) return;
  const definition = spec.project.networks[key];
  if (definition.external) throw new Fault('ENGINE_REFUSED', `the external network ${name} does not exist`);
  const { desired } = input;
  const hash = desired.networks.find((network) => network.key === key)?.hash ?? '';
  const ipam = definition.ipam ?? {};
  await client.send({
    method: 'POST',
    path: '/networks/create',
    body: {
      Name: name,
      Driver: definition.driver ?? 'bridge',
      Options: definition.driver_opts ?? {},
      Internal: definition.internal === true,
      Attachable: definition.attachable === true,
      EnableIPv6: definition.enable_ipv6 === true,
      IPAM: {
        ...(ipam.driver ? { Driver: ipam.driver } : {}),
        Config: (ipam.config ?? []).map((pool: ComposeJson) => ({
          ...(pool.subnet ? { Subnet: pool.subnet } : {}),
          ...(pool.ip_range ? { IPRange: pool.ip_range } : {}),
          ...(pool.gateway ? { Gateway: pool.gateway } : {}),
          ...(pool.aux_addresses ? { AuxiliaryAddresses: pool.aux_addresses } : {}),
        })),
      },
      Labels: { ...(definition.labels ?? {}), ...buildComposeLabels(input, composeLabel.network, key, hash) },
    },
    signal,
  });
}

async function ensureVolume(
  client: ApiClient,
  input: OneShotInput,
  spec: OneShotSpec,
  mount: OneShotMount,
  signal: AbortSignal,
): Promise<void> {
  const key = mount.key ?? '';
  const volumePath = `/volumes/${encodeURIComponent(mount.source)}`;
  if ((await client.send({ method: 'GET', path: volumePath, accept: [404], signal })).status !== 404) return;
  const definition = spec.project.volumes[key];
  if (definition.external) throw new Fault('ENGINE_REFUSED', `the external volume ${mount.source} does not exist`);
  const { desired } = input;
  const hash = desired.volumes.find((volume) => volume.key === key)?.hash ?? '';
  await client.send({
    method: 'POST',
    path: '/volumes/create',
    body: {
      Name: mount.source,
      Driver: definition.driver ?? 'local',
      DriverOpts: definition.driver_opts ?? {},
      Labels: { ...(definition.labels ?? {}), ...buildComposeLabels(input, composeLabel.volume, key, hash) },
    },
    signal,
  });
  const owner = desired.owners.find((entry) => entry.volume === key || entry.volume === mount.source);
  if (owner) await chownVolumeRoot(client, mount.source, owner, spec.image, signal);
}

function buildComposeLabels(
  { desired }: OneShotInput,
  label: string,
  key: string,
  hash: string,
): Record<string, string> {
  return {
    [composeLabel.project]: desired.project,
    [label]: key,
    'com.docker.compose.version': desired.composeVersion,
    ...(hash === '' ? {} : { [composeLabel.configHash]: hash }),
  };
}

/** Packs small files into a ustar archive in memory. */
function packJobFiles(files: readonly OneShotFile[]): Buffer {
  const blocks: Buffer[] = [];
  for (const { path, mode, uid, gid, content } of files) {
    const bytes = Buffer.from(content, 'utf8');
    const name = path.replace(/^\/+/, '');
    const folder = Buffer.byteLength(name) <= 100 ? '' : posix.dirname(name);
    const base = folder === '' ? name : posix.basename(name);
    if (Buffer.byteLength(base) > 100 || Buffer.byteLength(folder) > 155)
      throw new Fault('ENGINE_REFUSED', `cannot copy ${path} into the job container: the path is too long`);
    const header = Buffer.alloc(512);
    const writeOctal = (value: number, offset: number, width: number) =>
      header.write(value.toString(8).padStart(width - 1, '0'), offset, 'latin1');
    header.write(base, 0, 'utf8');
    writeOctal(mode & 0o7777, 100, 8);
    writeOctal(uid, 108, 8);
    writeOctal(gid, 116, 8);
    writeOctal(bytes.length, 124, 12);
    writeOctal(0, 136, 12);
    header.write('        ', 148, 'latin1');
    header.write('0', 156, 'latin1');
    header.write('ustar\x0000', 257, 'latin1');
    header.write(folder, 345, 'utf8');
    const sum = header.reduce((total, byte) => total + byte, 0);
    header.write(`${sum.toString(8).padStart(6, '0')}\x00 `, 148, 'latin1');
    blocks.push(header, bytes, Buffer.alloc((512 - (bytes.length % 512)) % 512));
  }
  return Buffer.concat([...blocks, Buffer.alloc(1024)]);
}
