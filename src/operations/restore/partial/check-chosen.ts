// Refuses a partial restore that could not put back one of the chosen parts, before its switch stops any service.

import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { type DataMover, describeLocation } from '../../../ports/data-mover.ts';
import type { SwitchTarget } from '../../../state/records/data-switch.ts';
import type { KeptData, RestorePlan } from '../../../state/records/restore-plan.ts';
import { explainKeptData, isKeptWhole } from '../plan/other-owners.ts';

/** The switch leaves the data of other stacks alone, so the restore would succeed without having done what was asked. */
export function assertChosenNotKept({ replaced }: RestorePlan, kept: readonly KeptData[]): void {
  for (const data of replaced) {
    const covering = kept.find((part) => isKeptWhole([part], data) || coversPath(part, data.name));
    if (covering)
      throw new Fault(
        'USAGE',
        `cannot restore only ${data.kind} ${data.name}: ${explainKeptData(covering)}; restore it from an archive of ${covering.stack}, or copy files out with \`windlass backups extract\``,
      );
  }
}

function coversPath({ name, path, except }: KeptData, chosen: string): boolean {
  const restored = except.map((inside) => join(name, inside));
  return isWithin(chosen, join(name, path)) && !restored.some((own) => isWithin(chosen, own) || isWithin(own, chosen));
}

/** A mount inside an archived folder may be newer than the archive. Only the unpacked folder shows that. */
export async function assertChosenUnpacked(
  mover: DataMover,
  targets: readonly SwitchTarget[],
  signal: AbortSignal,
): Promise<void> {
  for (const { live, staged } of targets)
    if (staged.kind !== 'volume' && (await mover.findContents(staged, signal)) === 'missing')
      throw new Fault(
        'PAYLOAD_MISSING',
        `cannot restore ${describeLocation(live)}: the archive does not have it; name only the other parts, or choose a newer archive`,
      );
}
