// Validates a stack's dump settings, so that those with which a restore could not bring the data back are reported
// before a backup fails on them.
import { SYSTEM_PATHS } from '../../core/archive/coverage.ts';
import { type ComposeProject, listMounts, type ServiceMount } from '../../core/compose/project.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { isReplaceable, planDumpJobs, type Storage } from '../../core/databases/dump-jobs.ts';
import { RECIPES } from '../../core/databases/recipes.ts';
import {
  type BackupDataSource,
  formatSourceGlob,
  isIncludedInBackup,
  matchesAnyGlob,
} from '../../core/spec/backup-selection.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import { type BackupConfig, hasDumpJobs } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { cleanPath } from './capture/live-mounts.ts';

export interface DumpSettings {
  readonly stack: LoadedStack;
  readonly settings: BackupConfig;
  readonly model: ComposeProject;
  readonly locateBind: (mount: ServiceMount) => BackupDataSource | undefined;
  readonly findPlace: (path: readonly string[]) => Place;
}

export function validateDumps(input: DumpSettings): readonly Diagnostic[] {
  const { stack, settings, model, findPlace } = input;
  const storage = listStorage(input);
  const base = { severity: 'error', code: 'SPEC_INVALID', stack: stack.name } as const;
  const diagnostics: Diagnostic[] = [];
  const problem = hasDumpJobs(settings) && planDumpJobs(stack, settings, model, storage).problem;
  if (problem) {
    // Settings that come from an app only get a warning, because earlier releases accepted them, and the first boot
    // after such an app's restore starts every service.
    const severity = hasDumpJobs(stack.backup) ? 'error' : 'warning';
    diagnostics.push({
      ...base,
      severity,
      summary: problem.summary,
      help: problem.help,
      place: findPlace([problem.key]),
    });
  }
  for (const { service, kind } of listDatabases(stack)) {
    const place = findPlace(['databases', service]);
    if (!(service in model.services) && !stack.declaredServices?.includes(service))
      diagnostics.push({
        ...base,
        code: 'SERVICE_UNKNOWN',
        summary: `unknown service \`${service}\` in \`databases\``,
        place,
      });
    const mounts = storage.filter(({ writers }) => writers.includes(service));
    const holder = findHoldingMount(
      mounts,
      RECIPES[kind].findDataDirectory(model.services[service]?.environment ?? {}),
    );
    if (holder?.status === 'excluded')
      diagnostics.push({
        ...base,
        summary: `\`backup.volumes\` leaves out ${formatSourceGlob(holder.location)}, so no restore could bring database ${service} back`,
        help: "do not exclude it: the dump already takes the place of the server's files",
        place,
      });
  }
  return diagnostics;
}

/** Describes what a backup does with the storage of each mount. Storage that is mounted twice appears twice. */
function listStorage({
  settings,
  model,
  locateBind,
}: DumpSettings): readonly (Storage & { readonly target: string })[] {
  return listMounts(model).flatMap((mount) => {
    const { type, service, source, named } = mount;
    const target = cleanPath(mount.target);
    const volume = { kind: named ? 'volume' : 'anonymous', name: named ? source : `${service}:${target}` } as const;
    const location = type === 'volume' ? volume : locateBind(mount);
    if (!location || (location.kind === 'host' && SYSTEM_PATHS.test(location.name))) return [];
    const isExternal = named?.external === true;
    const isListed = isReplaceable(settings, location, isExternal);
    const isExcluded =
      isExternal || location.kind === 'host'
        ? matchesAnyGlob(settings.volumes?.exclude ?? [], location)
        : !isIncludedInBackup(settings, location);
    const status = isExcluded ? 'excluded' : isListed ? 'captured' : 'uncovered';
    return { location, target, status, isReplaceable: isListed, writers: mount.read_only ? [] : [service] };
  });
}
