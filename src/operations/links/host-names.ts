// Lists the host names that a service answers to, and those that a stack's settings mention.

import { join } from 'node:path';
import { type ComposeProject, parseProject } from '../../core/compose/project.ts';
import { getContainerName } from '../../core/diff/containers.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Job } from '../../core/spec/kinds/job.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { readSettingNames, type SettingNames } from '../../core/status/missed-hosts.ts';
import type { OperationContext } from '../context.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { getTreeDir } from '../stack-paths.ts';

const MAX_SCANNED_FILES = 50;
const MAX_SCANNED_BYTES = 256 * 1024;

export type Version = Pick<HookSubject, 'stack' | 'snapshot' | 'resolved'>;

export const listHostNames = (desired: Desired, service: DesiredService): readonly string[] => [
  service.name,
  desired.swarm ? `${desired.project}_${service.name}` : getContainerName(desired, service, 1),
  ...service.networks.flatMap(({ aliases }) => aliases),
];

/**
 * Reads the texts in which a stack can name a host: its variables, commands, jobs and mounted files from git. With
 * `service`, it reads only what that service's containers get.
 */
export async function loadSettingTexts(
  ctx: OperationContext,
  { stack, resolved }: Version,
  service?: string,
): Promise<readonly string[]> {
  return readTexts(ctx, stack, { desired: resolved.desired, project: await resolved.project() }, service);
}

/** What the container of a job can reach, and the texts in which it can name a host. */
export interface JobAccess {
  readonly networks: readonly string[];
  readonly texts: readonly string[];
}

/**
 * Covers the jobs that the stack's services do not stand for: those with networks of their own, and those whose
 * service is in a profile that is off. It leaves out a job whose settings cannot be read.
 */
export async function loadJobAccess(
  ctx: OperationContext,
  { services }: Desired,
  jobs: LoadedStack['jobs'],
  loadVersion: () => Promise<Version>,
  signal: AbortSignal,
): Promise<readonly JobAccess[]> {
  const isDeployed = (service: string | undefined): boolean =>
    service === undefined || services.some(({ name }) => name === service);
  const load = async (service: string | undefined, ofService: readonly Job[]): Promise<readonly JobAccess[]> => {
    const { stack, snapshot, resolved } = await loadVersion();
    const own = isDeployed(service)
      ? null
      : await ctx.forStack(stack).resolver.resolveForJob(stack, snapshot, service, signal, 'open');
    const { desired } = own ?? resolved;
    const project = own ? parseProject(own.model.text) : await resolved.project(signal);
    const texts = service === undefined ? [] : await readTexts(ctx, stack, { desired, project }, service);
    const inherited = desired.services.find(({ name }) => name === service)?.networks ?? [];
    return ofService.map((job) => {
      const networks = job.networks ? desired.networks.filter(({ key }) => job.networks?.includes(key)) : inherited;
      return { networks: networks.map(({ name }) => name), texts: [...texts, JSON.stringify(job)] };
    });
  };
  const separate = Object.values(jobs).filter(({ networks, service }) => networks || !isDeployed(service));
  const accesses: JobAccess[] = [];
  for (const [service, ofService] of Map.groupBy(separate, (job) => job.service))
    accesses.push(...((await load(service, ofService).catch(ignoreUnresolved)) ?? []));
  signal.throwIfAborted();
  return accesses;
}

async function readTexts(
  { deps }: OperationContext,
  stack: LoadedStack,
  { desired, project }: { readonly desired: Desired; readonly project: ComposeProject },
  service: string | undefined,
): Promise<readonly string[]> {
  const isRead = (name: string): boolean => service === undefined || name === service;
  const services = Object.entries(project.services).filter(([name]) => isRead(name));
  const tree = getTreeDir(deps.settings.stateDir, stack.name);
  const mounted = desired.services.flatMap(({ name, mounts }) =>
    isRead(name) ? mounts.map(({ source }) => source) : [],
  );
  const files = stack.files
    .filter(({ path }) => path !== stack.place.file && mounted.some((source) => isWithin(join(tree, path), source)))
    .slice(0, MAX_SCANNED_FILES);
  const contents = await Promise.all(
    files.map(({ oid }) => deps.source.blob(oid, MAX_SCANNED_BYTES).catch(ignoreFault)),
  );
  return [
    ...services.flatMap(([, { environment = {}, command, entrypoint, healthcheck }]) => [
      ...Object.entries(environment).map(([name, value]) => `${name}=${value}`),
      ...[command, entrypoint, healthcheck?.test].flatMap((words) => words ?? []),
    ]),
    service === undefined ? JSON.stringify(stack.jobs) : '',
    ...contents.map((bytes) => Buffer.from(bytes ?? []).toString()),
  ];
}

export const loadSettingNames = async (ctx: OperationContext, version: Version): Promise<SettingNames> =>
  readSettingNames(await loadSettingTexts(ctx, version), ctx.deps.redact);
