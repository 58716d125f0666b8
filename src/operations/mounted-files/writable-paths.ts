// The writable bind sources in a project folder, with the numeric users that need access to them.

import { relative } from 'node:path';
import { listMounts } from '../../core/compose/project.ts';
import { createsHostPath } from '../../core/hook/mount.ts';
import { isWithin } from '../../core/paths.ts';
import { hasField } from '../../core/state/service-fields.ts';
import { listWritableSources } from '../../core/state/service-mounts.ts';
import type { NumericUser, WritablePath } from '../../ports/files.ts';
import { listContainerJobs, listJobMounts, listStackMounts, type ResolvedStack } from './stack-mounts.ts';

/**
 * Parses a Compose `user` such as `1000:1000`. Returns null for root, which can write anyway, and for a name, which
 * only the image can resolve.
 */
function parseUser(text: string | undefined): NumericUser | null {
  const [uid, gid = null] = String(text ?? '')
    .split(':')
    .map((part) => (/^\d+$/.test(part) && Number(part) < 2 ** 31 ? Number(part) : null));
  return uid ? { uid, gid } : null;
}

export async function listWritablePaths(
  subject: ResolvedStack,
  directory: string,
  signal?: AbortSignal,
): Promise<readonly WritablePath[]> {
  const { resolved } = subject;
  const paths: WritablePath[] = [];
  const add = (source: string | null | undefined, user: NumericUser | null, mayCreate: boolean): void => {
    if (source && isWithin(source, directory))
      paths.push({ path: relative(directory, source), user, createsFolder: mayCreate && user !== null });
  };
  for (const source of listWritableSources(listStackMounts(subject).flat())) add(source, null, false);

  const jobs = listContainerJobs(subject);
  // Return early if no service or job sets `user`, because reading the Compose model can cost a Compose call.
  if (!resolved.desired.services.some((service) => hasField(service, 'user')) && !jobs.some(({ user }) => user))
    return paths;
  const project = await resolved.project(signal);
  const addService = (name: string, declared: NumericUser | null): void => {
    const isOnHost = project.services[name]?.userns_mode === 'host';
    const user = declared && isOnHost ? { ...declared, isOnHost } : declared;
    for (const mount of listMounts(project, name))
      if (mount.type === 'bind' && !mount.read_only) add(mount.source, user, createsHostPath(mount));
  };
  for (const [name, { user }] of Object.entries(project.services)) addService(name, parseUser(user));
  for (const job of jobs) {
    const user = parseUser(job.user ?? project.services[job.service ?? '']?.user);
    if (job.volumes === null) addService(job.service ?? '', user);
    for (const source of listWritableSources(listJobMounts(job, resolved.desired))) add(source, user, true);
  }
  return paths;
}
