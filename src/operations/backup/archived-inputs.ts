// Chooses the secrets and host files of an archive: those that the data runs with, and any newer ones that wait.
import type { Desired } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import {
  hasInputs,
  listUnreadRefs,
  type RunningSecret,
  readSources,
  recallRunningInputs,
  recordRunningInputs,
  type SecretInputs,
  type Subject,
} from '../resolve/running-inputs.ts';
import { findMissingValues } from '../takeover/find-missing-values.ts';

export interface RunningInputs extends SecretInputs {
  /** The newer values, which wait to be deployed. */
  readonly waiting: SecretInputs;
}

/** Reads vault values out of the containers as a takeover does, for a stack that an earlier release deployed. */
async function inferRunningInputs(ctx: OperationContext, subject: Subject, today: SecretInputs): Promise<SecretInputs> {
  const { stack, snapshot } = subject;
  const { vault, hide } = ctx.deps;
  const emptied = { ...ctx.deps, vault: vault && { ...vault, find: async () => null } };
  const index = await ctx.observer.observeFor(stack);
  const found = await findMissingValues(emptied, stack, snapshot, index).catch(ignoreUnresolved);
  const secrets: RunningSecret[] = [];
  for (const [{ ref }, value] of found?.secrets ?? []) {
    const secret = today.secrets.find((candidate) => candidate.ref === ref);
    if (!secret || value === '') continue;
    hide(value);
    secrets.push({ ...secret, value });
  }
  return { secrets, files: [] };
}

/** Returns what an archive of the deployed stack holds. `obstacle` is set if the stack no longer resolves. */
export async function readRunningInputs(
  ctx: OperationContext,
  subject: Subject & { readonly obstacle?: string },
  note: (line: string) => void,
): Promise<RunningInputs> {
  const { deps } = ctx;
  const { name } = subject.stack;
  const today = await readSources(deps, subject);
  const deployed = deps.store.applied(name)?.desired;
  const merge = (running: SecretInputs): RunningInputs => {
    const merged = mergeInputs(running, today);
    for (const ref of listUnreadRefs(subject, merged))
      note(`warning: cannot read ${ref}, so the archive lacks its value`);
    return merged;
  };
  if (deployed === undefined) return merge(today);
  const isReadable = subject.obstacle === undefined && listUnreadRefs(subject, today).length === 0;
  // A change that needs no deploy, as of a secret that only a job reads, is in force already.
  if (isReadable && (await isStillDeployed(ctx, subject, deployed.digest))) {
    await recordRunningInputs(deps, subject);
    return merge(today);
  }
  const recorded = await recallRunningInputs(deps, name);
  const live = listLiveMounts(deployed, subject.resolved.desired);
  if (recorded)
    return merge({ ...recorded, files: recorded.files.filter(({ hostPath }) => !live.includes(hostPath ?? '')) });
  if (!hasInputs(subject)) return merge(today);
  const inferred = await inferRunningInputs(ctx, subject, today);
  if (inferred.secrets.length < today.secrets.length || today.files.length > 0)
    note(`warning: the last deploy of ${name} recorded no secrets or host files, so the archive may hold newer ones`);
  return merge(inferred);
}

/** Lists the bound files that were not replaced. A container sees what is written into those, without a deploy. */
function listLiveMounts(deployed: Desired, today: Desired): readonly string[] {
  const listBinds = ({ services }: Desired) =>
    services.flatMap(({ mounts }) => mounts.filter(({ kind }) => kind === 'bind'));
  const digests = new Map(listBinds(deployed).map(({ source, digest }) => [source, digest]));
  return listBinds(today).flatMap(({ source, digest }) => (digests.get(source) === digest ? source : []));
}

/** Resolves the stack again, because a source may have changed while the backup's hooks ran. */
async function isStillDeployed(ctx: OperationContext, subject: Subject, digest: string): Promise<boolean> {
  const { stack, snapshot, resolved } = subject;
  const now = hasInputs(subject) ? await ctx.resolver.resolve(stack, snapshot).catch(ignoreUnresolved) : resolved;
  return resolved.desired.digest === digest && now?.desired.digest === digest;
}

function mergeInputs(running: SecretInputs, today: SecretInputs): RunningInputs {
  const secrets = new Map([...today.secrets, ...running.secrets].map((secret) => [secret.ref, secret]));
  const files = new Map(running.files.map((file) => [file.path, file]));
  // Today's location of a file says which payload must leave it out.
  for (const file of today.files) files.set(file.path, { ...file, bytes: (files.get(file.path) ?? file).bytes });
  return {
    secrets: [...secrets.values()],
    files: [...files.values()],
    waiting: {
      secrets: today.secrets.filter(({ ref, value }) => secrets.get(ref)?.value !== value),
      files: today.files.filter(({ path, bytes }) => Buffer.compare(bytes, files.get(path)?.bytes ?? bytes) !== 0),
    },
  };
}
