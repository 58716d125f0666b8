// Runs every installation check. A failed check does not stop the others.

import { toSafeLine } from '../../../core/escape-text.ts';
import { FAULTS } from '../../../core/fault.ts';
import { getStatusRef, STATUS_STALE_MS } from '../../../core/published/document.ts';
import { describeFleetError } from '../../../core/spec/unknown-stack.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { ArchiveCatalog, type ListedArchive } from '../../../operations/archive/catalog.ts';
import type { OperationContext } from '../../../operations/context.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import type { Forge } from '../../../ports/forge.ts';
import type { StatusWriter } from '../../../ports/status-ref.ts';
import type { Call } from '../../call.ts';
import { checkApps } from './app-check.ts';
import { checkBackups } from './backup-check.ts';
import {
  CheckFailure,
  type CheckResult,
  SETTINGS_CHECK,
  STATE_HELP,
  STATUS_CHECK,
  toFailedCheck,
  toPass,
  toWarning,
} from './check-result.ts';
import { checkArchiveDates } from './date-check.ts';
import { checkEarlierBackups } from './earlier-backups-check.ts';
import { checkEncryption } from './encryption-check.ts';
import { checkHostAccess } from './host-access-check.ts';
import { checkNodes } from './node-checks.ts';
import { checkReceivers } from './notify-check.ts';
import { checkProgram } from './program-check.ts';
import { checkRecovery } from './recovery-check.ts';
import { checkReplicaRetention } from './replica-check.ts';
import { checkResticOnNodes, checkResticProgram } from './restic-check.ts';
import { checkSecretFiles } from './secret-files-check.ts';
import { checkSettings } from './settings-check.ts';
import { checkStacks } from './stack-checks.ts';
import { checkStoreHealth } from './store-health-check.ts';

export async function runDoctor(ctx: OperationContext, { signal }: Call): Promise<readonly CheckResult[]> {
  const { doctorChecks, listStores } = await import('./checks.ts');
  const { source, forge, archives } = ctx.deps;
  const results: CheckResult[] = [];
  const check = async (name: string, help: string, run: () => string | Promise<string>): Promise<void> => {
    try {
      results.push(toPass(name, await run()));
    } catch (error) {
      results.push(toFailedCheck(name, error, help));
    }
  };
  await check('state', STATE_HELP, () => doctorChecks.state(ctx));
  results.push(
    ...(await checkSettings(ctx.deps).catch((error: unknown) => [toFailedCheck(SETTINGS_CHECK, error, '')])),
  );
  results.push(...(await checkNodes(ctx, signal)));
  await check('compose', FAULTS.COMPOSE_MISSING.help, () => doctorChecks.compose(ctx));
  await check('buildx', '', () => doctorChecks.buildx(ctx, signal));
  let tip = '';
  await check('source', 'specify the repository with --source', async () => {
    if (source.spec.url === '') return 'not configured; pass --source to check one';
    tip = await source.fetch();
    const error = describeFleetError((await ctx.reader.read(tip)).fleet);
    if (error !== null) throw new CheckFailure(error, 'correct that file; `windlass validate` shows the details');
    return `${source.spec.url} ${source.spec.ref} is at ${tip.slice(0, 12)}`;
  });
  if (forge) await check('forge', '', () => checkForge(forge, signal));
  await check('clock', 'set the clock of this machine, for example with an NTP client', () =>
    doctorChecks.clock(ctx, tip),
  );
  await check('vault', '', () => doctorChecks.vault(ctx));
  results.push(...(await checkSecretFiles(ctx)));
  await check('trust', 'run `windlass trust status`', () => doctorChecks.trust(ctx, tip));
  results.push(...checkHostAccess(ctx.deps));
  if (ctx.deps.statusWriter) results.push(await checkStatus(ctx.deps, ctx.deps.statusWriter, signal));
  const listings = new Map<string | undefined, readonly ListedArchive[]>();
  const listStore = async (replica: string | undefined): Promise<readonly ListedArchive[]> => {
    const listed = await new ArchiveCatalog(ctx.deps, replica).list();
    listings.set(replica, listed);
    return listed;
  };
  for (const target of listStores(ctx))
    await check(target.name, '', () => doctorChecks.store(target, () => listStore(target.replica)));
  results.push(...checkArchiveDates([...listings.values()].flat(), ctx.deps.clock.nowMs()));
  results.push(...(await checkEarlierBackups(ctx.deps, listings.get(undefined) ?? [])));
  results.push(...checkStoreHealth(ctx.deps));
  results.push(...(await checkReplicaRetention(ctx, results)));
  if (archives) results.push(...(await checkEncryption(archives)));
  const repository = archives?.repository;
  const missingRestic = await checkResticProgram(ctx, signal);
  results.push(...missingRestic);
  if (repository && missingRestic.length === 0)
    await check('restic', '', () => doctorChecks.repository(repository, signal));
  results.push(...(await checkResticOnNodes(ctx, signal)));
  results.push(...(await (await import('./space-checks.ts')).checkSpace(ctx, results, signal)));
  results.push(...(await checkBackups(ctx).catch((error: unknown) => [toFailedCheck('backups', error, '')])));
  results.push(...(await checkStacks(ctx).catch((error: unknown) => [toFailedCheck('stacks', error, '')])));
  results.push(...(await checkRecovery(ctx.deps)));
  if (tip !== '') results.push(...(await checkApps(ctx, tip, signal)));
  results.push(...checkReceivers(ctx.deps));
  await check('locks', 'run `windlass unlock STACK`', () => doctorChecks.locks(ctx));
  await check('controller', '', () => doctorChecks.controller(ctx));
  results.push(...checkProgram(ctx.deps));
  return results;
}

/** Reports whether the forge's token can read the repository, and whether its user may write to it. */
async function checkForge(forge: Forge, signal: AbortSignal): Promise<string> {
  const { user, canWrite } = await forge.checkAccess(signal);
  const account = user === null ? 'the token' : toSafeLine(user);
  if (canWrite === false)
    throw new CheckFailure(
      `${account} can read ${forge.repository}, but may not set commit statuses`,
      "give the token's user write access to the repository (the role Developer on GitLab)",
    );
  return `${account} can read the pull requests of ${forge.repository} on ${forge.kind}`;
}

const ACCESS_HELP = 'give sources[].status a credential that may push to the repository';

/**
 * Checks that the controller can push its status document to the repository. It also shows the fingerprint of the key
 * that signs the document, which a clone remembers on first use.
 */
async function checkStatus(deps: Dependencies, writer: StatusWriter, signal: AbortSignal): Promise<CheckResult> {
  const { getStatusIdentity } = await import('../../../operations/published/collect-status.ts');
  const ref = getStatusRef(getStatusIdentity(deps));
  let target: string = ref;
  try {
    target = `${ref}, signed by ${writer.fingerprint()}`;
    await writer.probe(ref, signal);
  } catch (error) {
    const failed = toFailedCheck(STATUS_CHECK, error, '');
    return { ...failed, says: `${failed.says} (${target})`, help: ACCESS_HELP };
  }
  const { pushed = null, failure = null } = deps.state.source.statusPublication.get() ?? {};
  const nowMs = deps.clock.nowMs();
  if (failure !== null) {
    const says = `failing for ${formatAge(nowMs - failure.sinceMs)}: ${failure.message} (${target})`;
    return { check: STATUS_CHECK, ok: false, says, help: `${ACCESS_HELP}, then run \`windlass reconcile --all\`` };
  }
  const says = `${target}; ${pushed === null ? 'not published yet' : `published ${formatAge(nowMs - pushed.atMs)} ago`}`;
  if (pushed !== null && nowMs - pushed.atMs <= STATUS_STALE_MS) return toPass(STATUS_CHECK, says);
  return toWarning(STATUS_CHECK, says, 'start the controller, or run `windlass run --once`');
}
