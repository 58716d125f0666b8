// Chooses the secrets and host files of an archive: those that the data runs with, and any newer ones that wait.
import type { OperationContext } from '../context.ts';
import {
  hasInputs,
  ignoreUnreadable,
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
  const found = await findMissingValues(emptied, stack, snapshot, index).catch(ignoreUnreadable);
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
  const deployed = deps.store.applied(name)?.desired.digest;
  if (deployed === undefined) return mergeInputs(today, today);
  // A change that needs no deploy, as of a secret that only a job reads, is in force already.
  if (subject.obstacle === undefined && (await isStillDeployed(ctx, subject, deployed))) {
    await recordRunningInputs(deps, subject);
    return mergeInputs(today, today);
  }
  const recorded = await recallRunningInputs(deps, name);
  if (recorded || !hasInputs(subject)) return mergeInputs(recorded ?? today, today);
  const inferred = await inferRunningInputs(ctx, subject, today);
  if (inferred.secrets.length < today.secrets.length || today.files.length > 0)
    note(`warning: the last deploy of ${name} recorded no secrets or host files, so the archive may hold newer ones`);
  return mergeInputs(inferred, today);
}

/** Resolves the stack again, because a source may have changed while the backup's hooks ran. */
async function isStillDeployed(ctx: OperationContext, subject: Subject, digest: string): Promise<boolean> {
  const { stack, snapshot, resolved } = subject;
  const now = hasInputs(subject) ? await ctx.resolver.resolve(stack, snapshot).catch(ignoreUnreadable) : resolved;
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
