// Runs containers of a database's image that have no network, beside the stack's own.
import { posix } from 'node:path';
import { type Draft, editModel } from '../../core/compose/edit-model.ts';
import { type ComposeProject, escapeDollars } from '../../core/compose/project.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { DataLocation } from '../../ports/data-mover.ts';
import type { JobInput } from '../../ports/job-runner.ts';
import type { Dependencies } from '../dependencies.ts';
import { getStacksDir } from '../stack-paths.ts';

const TOOL_TIMEOUT_MS = 5 * 60_000;
const MAX_LINES = 20;

export type SideRole = 'old' | 'new' | 'tool';

export const toSideName = (project: string, service: string, role: SideRole): string =>
  `${project}-${service}-upgrade-${role}`;

export interface SideContainer extends Pick<JobInput, 'name' | 'desired' | 'model' | 'files' | 'isExpendableServer'> {
  readonly service: string;
  readonly image: string;
}

/** Starts a container that takes all its settings from the model's service. It replaces an earlier one of that name. */
export async function startSideContainer(
  { jobs, settings }: Dependencies,
  input: SideContainer,
  signal: AbortSignal,
): Promise<void> {
  const inherited = { entrypoint: null, command: null, user: null, workingDir: null, networks: null, volumes: null };
  await jobs.remove(input.name, signal);
  await jobs.start(
    { ...input, ...inherited, owner: input.name, home: getStacksDir(settings.stateDir), environment: {}, ttlMs: null },
    signal,
  );
}

export interface ToolMount {
  readonly data: DataLocation;
  readonly target: string;
  readonly subpath?: string;
}

export interface Tool {
  readonly service: string;
  readonly image: string;
  readonly command: readonly string[];
  /** Default: root. */
  readonly user?: string;
  /** The only volumes and folders that the tool's container gets. */
  readonly mounts?: readonly ToolMount[];
}

/** Runs a program of the image, and returns the first lines of its output. */
export async function runTool(
  deps: Dependencies,
  desired: Desired,
  { service, image, command, user = '0', mounts = [] }: Tool,
  parent: AbortSignal,
): Promise<{ readonly exitCode: number; readonly output: readonly string[] }> {
  const signal = AbortSignal.any([parent, AbortSignal.timeout(TOOL_TIMEOUT_MS)]);
  const definition = { entrypoint: command.map(escapeDollars), user, network_mode: 'none' };
  const model = editModel({ text: JSON.stringify({ services: { [service]: definition } }) }, (project) => {
    for (const mount of mounts) mountData(project, service, mount);
  });
  const output: string[] = [];
  const name = toSideName(desired.project, service, 'tool');
  try {
    await startSideContainer(deps, { name, desired, model, service, image }, signal);
    const exitCode = await deps.jobs.watch(name, ({ text }) => output.length < MAX_LINES && output.push(text), signal);
    return { exitCode, output };
  } finally {
    await deps.jobs.remove(name, AbortSignal.timeout(TOOL_TIMEOUT_MS));
  }
}

/** Puts existing data in the place of whatever the service mounts at `target`. */
export function mountData(project: Draft<ComposeProject>, name: string, { data, target, subpath }: ToolMount): void {
  const service = project.services[name] ?? {};
  const key = `windlass-${Object.keys(project.volumes ?? {}).length}`;
  const replaced = service.volumes?.find((mount) => posix.resolve(mount.target) === posix.resolve(target));
  const mount =
    data.kind === 'volume'
      ? { type: 'volume', source: key, target, volume: { nocopy: true, ...(subpath && { subpath }) } }
      : { ...replaced, type: 'bind', source: escapeDollars(data.path), target };
  if (data.kind === 'volume') project.volumes = { ...project.volumes, [key]: { name: data.name, external: true } };
  service.volumes = [...(service.volumes ?? []).filter((other) => other !== replaced), mount];
}
