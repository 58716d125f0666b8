// Evaluates the requests at the commit that the controller has accepted, for code that runs beside its loop.
import type { Dependencies } from '../dependencies.ts';
import { loadTrustSnapshot, type TrustSnapshot } from './trust-snapshot.ts';

/** `getFallback` gives the commit to use while none is accepted. */
export async function loadAcceptedTrust(
  deps: Dependencies,
  getFallback: () => string | Promise<string>,
): Promise<TrustSnapshot> {
  const load = async () => loadTrustSnapshot(deps, deps.trust?.ledger?.acceptedTip() ?? (await getFallback()));
  const trust = await load();
  // Load again if the controller has accepted a newer commit meanwhile, which makes the older one look like rewritten
  // history.
  return trust.descendsFromAccepted ? trust : load();
}
