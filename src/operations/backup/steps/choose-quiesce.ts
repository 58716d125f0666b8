// Decides for each service whether the backup stops it, pauses it, or lets it run.
import type { QuiesceSetting } from '../../../core/spec/kinds/backup.ts';
import { findInInventory } from '../../../state/inventory.ts';
import { chooseQuiesceModes, planFullStop, replaceAuto } from '../backup-sources.ts';
import { ServerInspector } from '../servers-to-stop.ts';
import type { ArchivePlan } from './plan-archive.ts';
import type { ArchiveContents } from './take-dumps.ts';

export interface QuiesceChoice {
  readonly modes: ReadonlyMap<string, QuiesceSetting>;
  /** Knows why a service is stopped although its setting does not ask for that. */
  readonly servers: ServerInspector;
}

export async function chooseQuiesce(plan: ArchivePlan, contents: ArchiveContents): Promise<QuiesceChoice> {
  const { ctx, subject, options } = plan;
  const { desired } = subject.resolved;
  const modes = chooseBySettings(plan, contents);
  const { captured, capture } = contents;
  const query = { stack: subject.stack.name, desired, captured, locations: capture.locations, modes };
  const servers = new ServerInspector(ctx, { ...query, signal: options.signal });
  // The files are judged once the backup has scanned them. A service without evidence keeps `auto` until then, because
  // its stop is compared with those scans.
  const reasons = await servers.findServersToStop(() => true);
  const needsStop = (service: string): boolean => reasons.has(service) && !servers.isUnproven(service);
  return {
    modes: new Map([...modes].map(([service, mode]) => [service, needsStop(service) ? 'stop' : mode])),
    servers,
  };
}

function chooseBySettings(plan: ArchivePlan, { captured, dumps }: ArchiveContents): QuiesceChoice['modes'] {
  const { ctx, subject, settings, purpose, options } = plan;
  if (options.move !== undefined) return planFullStop(subject.resolved.desired);
  const modes = chooseQuiesceModes(subject, settings, captured, findInInventory(ctx.deps, subject.stack.name), dumps);
  // A restore is about to stop the services anyway, and what they save as they end belongs in its safety archive.
  return purpose === 'safety' ? replaceAuto(modes, 'stop') : modes;
}
