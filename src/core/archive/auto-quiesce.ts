// Reports what `quiesce: auto` did in a backup: which data did not change, and which had its writers stopped.
import type { Manifest } from './manifest.ts';

/** A service chooses the names of its files, so an unusual one is quoted. */
export const formatPath = (path: string): string =>
  /^[\p{L}\p{N}._/@+=-]+$/u.test(path) ? path : JSON.stringify(path);

/**
 * `still` names the data that did not change during the backup. `stops` says for other data why its writers were
 * stopped.
 */
export function describeAutoQuiesce({ payloads }: Pick<Manifest, 'payloads'>): {
  readonly still: readonly string[];
  readonly stops: readonly string[];
} {
  const still = payloads.flatMap(({ kind, name, heldStill }) => (heldStill ? `${kind} ${name}` : []));
  return {
    still: still.length > 0 ? [`${still.join(', ')} held still, so the services that write there kept running`] : [],
    stops: payloads.flatMap(({ kind, name, keptChanging }) => {
      if (!keptChanging) return [];
      return keptChanging.length > 0
        ? `the writers of ${kind} ${name} were stopped, because these kept changing: ${keptChanging.map(formatPath).join(', ')}`
        : `the writers of ${kind} ${name} were stopped, because no scan could show that it held still`;
    }),
  };
}
