// Runs every installation check. A failed check does not stop the others.

import { ArchiveCatalog } from '../../../operations/archive/catalog.ts';
import type { OperationContext } from '../../../operations/context.ts';
import type { Call } from '../../call.ts';
import { checkBackups } from './backup-check.ts';
import { type CheckResult, STATE_HELP, toFailedCheck } from './check-result.ts';
import { checkEncryption } from './encryption-check.ts';
import { checkForge } from './forge-check.ts';
import { checkNodes } from './node-checks.ts';
import { checkReceivers } from './notify-check.ts';
import { checkStatus } from './status-check.ts';

export async function runDoctor(ctx: OperationContext, { signal }: Call): Promise<readonly CheckResult[]> {
  const { doctorChecks, listStores } = await import('./checks.ts');
  const { source, forge, archives } = ctx.deps;
  const results: CheckResult[] = [];
  const check = async (name: string, help: string, run: () => string | Promise<string>): Promise<void> => {
    try {
      results.push({ check: name, ok: true, says: await run(), help: '' });
    } catch (error) {
      results.push(toFailedCheck(name, error, help));
    }
  };
  await check('state', STATE_HELP, () => doctorChecks.state(ctx));
  results.push(...(await checkNodes(ctx, signal)));
  await check('compose', 'install the Docker Compose plugin, version 2.40 or newer', () => doctorChecks.compose(ctx));
  await check('buildx', '', () => doctorChecks.buildx(ctx, signal));
  let tip = '';
  await check('source', 'specify the repository with --source', async () => {
    if (source.spec.url === '') return 'not configured; pass --source to check one';
    tip = await source.fetch();
    return `${source.spec.url} ${source.spec.ref} is at ${tip.slice(0, 12)}`;
  });
  if (forge) await check('forge', '', () => checkForge(forge, signal));
  await check('clock', 'set the clock of this machine, for example with an NTP client', () =>
    doctorChecks.clock(ctx, tip),
  );
  await check('vault', '', () => doctorChecks.vault(ctx));
  await check('trust', 'run `windlass trust status`', () => doctorChecks.trust(ctx, tip));
  if (ctx.deps.statusWriter) results.push(await checkStatus(ctx.deps, ctx.deps.statusWriter, signal));
  for (const target of listStores(ctx))
    await check(target.name, '', () =>
      doctorChecks.store(target, () => new ArchiveCatalog(ctx.deps, target.replica).list()),
    );
  if (archives) results.push(...(await checkEncryption(archives)));
  const repository = archives?.repository;
  if (repository) await check('restic', '', () => doctorChecks.repository(repository, signal));
  results.push(...(await checkBackups(ctx).catch((error: unknown) => [toFailedCheck('backups', error, '')])));
  results.push(...checkReceivers(ctx.deps));
  await check('locks', 'run `windlass unlock STACK`', () => doctorChecks.locks(ctx));
  await check('controller', '', () => doctorChecks.controller(ctx));
  return results;
}
