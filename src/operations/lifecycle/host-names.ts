// Lists the host names that a service answers to, and those that a stack's settings mention.

import { join } from 'node:path';
import { getContainerName } from '../../core/diff/containers.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { readSettingNames, type SettingNames } from '../../core/status/missed-hosts.ts';
import type { OperationContext } from '../context.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { getTreeDir } from '../stack-paths.ts';

const MAX_SCANNED_FILES = 50;
const MAX_SCANNED_BYTES = 256 * 1024;

export type Version = Pick<HookSubject, 'stack' | 'resolved'>;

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
  { deps }: OperationContext,
  { stack, resolved }: Version,
  service?: string,
): Promise<readonly string[]> {
  const isRead = (name: string): boolean => service === undefined || name === service;
  const services = Object.entries((await resolved.project()).services).filter(([name]) => isRead(name));
  const tree = getTreeDir(deps.settings.stateDir, stack.name);
  const mounted = resolved.desired.services.flatMap(({ name, mounts }) =>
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
