// Tells whether a restored stack may have failed because its clients were stopped. If not, a second try would only delay
// the rollback, and let the clients write to rows that it sets aside.

import { readAddresses } from '../../../core/databases/addresses.ts';
import type { Fault } from '../../../core/fault.ts';
import { readSetting } from '../../../core/state/service-fields.ts';
import { listHostNames, loadSettingTexts } from '../../links/host-names.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import type { RestoreJournal } from '../restore-journal.ts';

export const MAY_BE_NEEDED =
  'was stopped for the restore: if the failed service needs it, request the same restore again';

const LOOPBACK = /^(?:localhost|127\.0\.0\.1|0\.0\.0\.0)$/;

/** Any host outside the stack may lead to a client, as through a proxy or a published port. */
export async function mayNeedClient(
  journal: RestoreJournal,
  evaluated: EvaluatedStack,
  { data }: Fault,
): Promise<boolean> {
  const { ctx, record } = journal;
  const { store } = ctx.deps;
  // An image or a volume may hold the client's name, so a repeated request goes without evidence.
  if (record.phase === 'back' || journal.isRepeated) return true;
  const { desired } = evaluated.resolved;
  const texts = await loadSettingTexts(ctx, evaluated).catch(ignoreUnresolved);
  if (!texts || desired.services.some((service) => readSetting(service, 'network_mode') === 'host')) return true;
  const own = desired.services.flatMap((service) => listHostNames(desired, service));
  if ([...readAddresses(texts).hosts].some((host) => !own.includes(host) && !LOOPBACK.test(host))) return true;
  const { words } = readAddresses([...texts, ...[data['log'], data['healthCheck']].flat().map(String)]);
  return (record.clients ?? []).some((client) => {
    const other = store.applied(client)?.desired;
    return !other || other.services.some((service) => listHostNames(other, service).some((name) => words.has(name)));
  });
}
