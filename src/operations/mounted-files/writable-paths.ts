// The writable bind sources in a project folder, with the numeric users that need access to them.

import { relative } from 'node:path';
import { createsHostPath } from '../../core/hook/mount.ts';
import { isWithin } from '../../core/paths.ts';
import type { NumericUser, WritablePath } from '../../ports/files.ts';
import { listContainerJobs, listJobMounts, listStackMounts, type ResolvedStack } from './stack-mounts.ts';

interface ComposeService {
  readonly user?: string;
  readonly volumes?: readonly {
    readonly type: string;
    readonly source?: string;
    readonly read_only?: boolean;
    readonly bind?: { readonly create_host_path?: boolean };
  }[];
}

/** Null for root, which needs no help, and for a name, which only the image can resolve. */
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
  const addService = ({ volumes }: ComposeService, user: NumericUser | null): void => {
    for (const mount of volumes ?? [])
      if (mount.type === 'bind' && !mount.read_only) add(mount.source, user, createsHostPath(mount));
  };
  for (const { source, readOnly } of listStackMounts(subject).flat()) if (!readOnly) add(source, null, false);

  const jobs = listContainerJobs(subject);
  // Reading the model can cost a Compose call.
  if (!resolved.desired.services.some(({ fields }) => 'user' in fields) && !jobs.some(({ user }) => user)) return paths;
  const { services = {} } = JSON.parse(await resolved.modelText(signal)) as {
    services?: Record<string, ComposeService>;
  };
  for (const service of Object.values(services)) addService(service, parseUser(service.user));
  for (const job of jobs) {
    const service = services[job.service ?? ''] ?? {};
    const user = parseUser(job.user ?? service.user);
    if (job.volumes === null) addService(service, user);
    for (const { source, readOnly } of listJobMounts(job, resolved.desired)) if (!readOnly) add(source, user, true);
  }
  return paths;
}
