// The JobRunner port on the Docker Engine API: creates, watches, stops and removes job containers.

import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import { hasWording } from '../../../core/wording.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ContainerEngine, LogLine } from '../../../ports/container-engine.ts';
import type { JobState } from '../../../ports/hooks.ts';
import type { JobInput, JobRunner } from '../../../ports/job-runner.ts';
import { openApiClient } from '../api/client.ts';
import type { EngineHost } from '../api/endpoint.ts';
import { FrameReader } from '../api/log-stream.ts';
import { type ApiContainer, composeLabel } from '../api/objects.ts';
import { buildJobContainerSpec, isProjectUnder, type JobContainerSpec, jobLabels } from './container-spec.ts';
import { buildCreateRequest, packJobFiles } from './create-request.ts';
import { toEngineMounts } from './mounts.ts';
import { ensureNetwork, ensureVolume, resolveNetworkMode } from './resources.ts';
import { connectTerminal, execOnTerminal } from './terminal.ts';

export interface JobRunnerOptions {
  readonly host: EngineHost;
  readonly clock: Clock;
  /** Runs Compose, which creates the networks that a job lacks. */
  readonly up: ContainerEngine['up'];
}

const CALL_MS = 30_000;
const STOP_GRACE_SECONDS = 5;
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
const POLL_MS = 100;

interface ApiContainerState {
  readonly Status: string;
  readonly Running: boolean;
  readonly ExitCode: number;
  readonly FinishedAt: string;
}

export function openJobRunner(options: JobRunnerOptions): JobRunner {
  const { clock, host, up } = options;
  const client = openApiClient(host, { deadlineMs: CALL_MS, maxBytes: MAX_RESPONSE_BYTES, maxSockets: 8 });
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
    const untilMs = clock.nowMs() + CALL_MS;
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
        if (!(error instanceof Fault) || !hasWording(DOCKER_WORDINGS.removalInProgress, error.message)) throw error;
      });
    await waitFor(`the removal of ${name}`, signal, async () => (await inspectState(name, signal)) === null);
  }

  const startContainer = (name: string, signal: AbortSignal) =>
    client.send({ method: 'POST', path: path(name, '/start'), accept: [304], signal });

  /**
   * Turns `volumes_from` into container references. A service without a container is skipped, because its
   * mounts are in `spec.mounts`.
   */
  async function resolveVolumesFrom(input: JobInput, spec: JobContainerSpec, signal: AbortSignal): Promise<string[]> {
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

  async function start(input: JobInput, signal: AbortSignal): Promise<void> {
    const existing = await inspectState(input.name, signal);
    if (existing !== null && existing.Status !== 'created') return;
    const spec = buildJobContainerSpec(input);
    const id = await create(input, spec, signal).catch((error: unknown) => {
      // Engine 29.5.1 and Debian's 28.5.2 cannot copy files into a container that has a mount below /var/run, if that is
      // a link to /run as in most images. The same mount below /run works.
      if (!(error instanceof Fault && hasWording(DOCKER_WORDINGS.linkedRunFolder, error.message))) throw error;
      const mounts = spec.mounts.map((mount) => ({
        ...mount,
        target: mount.target.replace(/^\/var(?=\/run(\/|$))/, ''),
      }));
      return create(input, { ...spec, mounts }, signal);
    });
    if (!input.interactive) await startContainer(id, signal);
  }

  /** Creates the job's container with its networks and files, and returns its ID. */
  async function create(input: JobInput, spec: JobContainerSpec, signal: AbortSignal): Promise<string> {
    // A container that never started may lack its files, so it is recreated. Remove only containers of this project and
    // this controller: another controller on the same engine may use the same stack or project name.
    const ownerLabels = [`${jobLabels.owner}=${input.owner}`, `${composeLabel.project}=${input.desired.project}`];
    for (const { Id, Labels } of await listContainers(ownerLabels, signal))
      if (isProjectUnder(input.home, Labels)) await remove(Id, signal);
    const mounts = {
      ...toEngineMounts(spec.mounts, (await client.version()).api),
      VolumesFrom: await resolveVolumesFrom(input, spec, signal),
    };
    const declared: string[] = [];
    for (const key of spec.networks) declared.push(await ensureNetwork(client, up, input, spec, key, signal));
    for (const mount of spec.mounts) if (mount.key !== null) await ensureVolume(client, input, spec, mount, signal);
    const { links = [] } = input;
    const [first, ...others] = new Set([...declared, ...links.map(({ network }) => network)]);
    const listLinks = (network: string): string[] =>
      links.flatMap((link) => (link.network === network ? link.names.map((name) => `${link.container}:${name}`) : []));
    const { Id: id } = await client.json<{ Id: string }>({
      method: 'POST',
      path: '/containers/create',
      query: { name: spec.name },
      body: {
        ...buildCreateRequest(spec, mounts, first ?? (await resolveNetworkMode(client, input, spec, signal))),
        ...(first && links.length > 0
          ? { NetworkingConfig: { EndpointsConfig: { [first]: { Links: listLinks(first) } } } }
          : {}),
      },
      signal,
    });
    // Older engines accept only one network at creation, so the others are connected afterwards.
    for (const network of others)
      await client.send({
        method: 'POST',
        path: `/networks/${encodeURIComponent(network)}/connect`,
        body: { Container: id, ...(links.length > 0 ? { EndpointConfig: { Links: listLinks(network) } } : {}) },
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
    return id;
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
    return readExitCode(name, signal);
  }

  /** The output ends shortly before the engine records the exit code. It also ends when the engine stops. */
  async function readExitCode(name: string, signal: AbortSignal): Promise<number> {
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
    async attach(name, terminal, signal) {
      const query = { stream: true, stdin: true, stdout: true, stderr: true };
      const socket = await client.hijack({ method: 'POST', path: path(name, '/attach'), query, signal });
      try {
        await startContainer(name, signal);
        await connectTerminal(client, path(name), socket, terminal, signal);
      } finally {
        socket.destroy();
      }
      return readExitCode(name, signal);
    },
    exec: (container, input, terminal, signal) => execOnTerminal(client, clock, container, input, terminal, signal),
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
          deadlineMs: CALL_MS + STOP_GRACE_SECONDS * 1_000,
          signal,
        })
        // A paused or stuck container cannot be stopped, so it is killed below.
        .catch(ignoreCodes('ENGINE_REFUSED'));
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
        if (!isProjectUnder(home, Labels)) continue;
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
