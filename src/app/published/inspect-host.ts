// Tells the controller's host from a machine that only has a clone.
import { isStrictlyWithin } from '../../core/paths.ts';
import type { OperationContext } from '../../operations/context.ts';

export interface HostFacts {
  /** Whether a controller or a deploy has ever accepted a commit in this state directory. */
  readonly isUsed: boolean;
  readonly hasSource: boolean;
  readonly sourceUrl: string;
  /** The windlass.yaml that was found, or null. */
  readonly settingsPath: string | null;
  /** The fleet of the configured trust anchor, or null. */
  readonly fleet: string | null;
  /** Whether the settings name an archive store outside of the state directory, which a new host can already list. */
  readonly hasExternalArchives: boolean;
}

export function inspectHost({ deps }: OperationContext): HostFacts {
  const { state, trust, archives, settings } = deps;
  const isUsed = state.source.lastSpec.get() !== null || (trust?.ledger?.beginning() ?? null) !== null;
  const isInside = isStrictlyWithin(archives?.directory ?? '', settings.stateDir);
  return {
    isUsed,
    sourceUrl: deps.source.spec.url,
    settingsPath: deps.installation?.layout.settingsPath ?? null,
    hasSource: deps.source.spec.url !== '',
    fleet: trust?.anchor?.fleetId ?? null,
    hasExternalArchives: archives !== null && !isInside,
  };
}
