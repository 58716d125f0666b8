// Checks that the status document can be published, and shows the key that clones pin.
import { getStatusRef, STATUS_STALE_MS } from '../../../core/published/document.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import type { StatusWriter } from '../../../ports/status-ref.ts';
import { type CheckResult, toFailedCheck } from './check-result.ts';

const CHECK = 'status';
const ACCESS_HELP = 'give sources[].status a credential that may push to the repository';

export async function checkStatus(deps: Dependencies, writer: StatusWriter, signal: AbortSignal): Promise<CheckResult> {
  const { getStatusIdentity } = await import('../../../operations/published/collect-status.ts');
  const ref = getStatusRef(getStatusIdentity(deps));
  let target: string;
  try {
    target = `${ref}, signed by ${writer.fingerprint()}`;
    await writer.probe(ref, signal);
  } catch (error) {
    return { ...toFailedCheck(CHECK, error, ''), help: ACCESS_HELP };
  }
  const { pushed = null, failure = null } = deps.state.source.statusPublication.get() ?? {};
  const nowMs = deps.clock.nowMs();
  if (failure !== null) {
    const says = `failing for ${formatAge(nowMs - failure.sinceMs)}: ${failure.message}`;
    return { check: CHECK, ok: false, says, help: `${ACCESS_HELP}, then run \`windlass reconcile --all\`` };
  }
  const says = `${target}; ${pushed === null ? 'not published yet' : `published ${formatAge(nowMs - pushed.atMs)} ago`}`;
  if (pushed !== null && nowMs - pushed.atMs <= STATUS_STALE_MS) return { check: CHECK, ok: true, says, help: '' };
  return { check: CHECK, ok: true, warning: true, says, help: 'start the controller, or run `windlass run --once`' };
}
