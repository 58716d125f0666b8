// Turns the survey of the stacks that share one settings file into the edits of that file.
import { DISPENSABLE, isDispensable } from '../../core/protect/classify.ts';
import { type Decision, decidePlace, type Place } from '../../core/protect/decide-place.ts';
import { proposeRoutine } from '../../core/protect/propose-routine.ts';
import { formatSourceGlob } from '../../core/spec/backup-selection.ts';
import type { YamlEdit } from '../../core/spec/edit-yaml.ts';
import { hasDumpJobs, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import type { StackFile } from './stack-file.ts';
import type { Server } from './survey-servers.ts';

export interface Survey {
  readonly declared: LoadedStack;
  readonly places: readonly Place[];
  readonly servers: readonly Server[];
}

export interface Proposal {
  readonly edits: readonly YamlEdit[];
  readonly roots: readonly string[];
  readonly decisions: ReadonlyMap<Place, Decision>;
  readonly suggestions: readonly string[];
}

export function proposeSettings(
  { path, document }: StackFile,
  surveys: readonly Survey[],
  facts: { readonly hasArchives: boolean; readonly hasSettingsFile: boolean; readonly setsSafeUpdates: boolean },
): Proposal {
  const { declared } = surveys[0]!;
  const app = loadBackupSpec(declared);
  const settings = mergeBackupSettings(app, document.backup ?? null);
  const places = surveys.flatMap((survey) => survey.places);
  const context = {
    places,
    hasBackups: facts.hasArchives || Boolean(document.backup ?? declared.backup ?? settings.schedule),
    mayExclude: !app?.volumes && !app?.databases && !hasDumpJobs(app),
    hasSettingsFile: facts.hasSettingsFile,
  };
  const decisions = new Map(places.map((place) => [place, decidePlace(place, context)]));
  const select = (change: Decision['change']) => places.filter((place) => decisions.get(place)?.change === change);
  const [included, excluded] = [select('include'), select('exclude')];
  const held = places.filter(
    (place) =>
      included.includes(place) ||
      place.verdict.reason === 'missing' ||
      (place.verdict.status === 'captured' && !excluded.includes(place)),
  );
  const unlisted = included.filter(({ verdict }) => verdict.reason === 'not-included');
  const hostPaths = unlisted.flatMap(({ type, source }) => (type === 'external-volume' ? [] : source));
  const volumes = unlisted.flatMap(({ type, location }) => (type === 'external-volume' ? location.name : []));
  const routine =
    held.length === 0
      ? { edits: [], suggestions: [] }
      : proposeRoutine({
          file: path,
          settings: { ...declared.backup, ...settings },
          hooks: { ...declared.hooks, ...document.hooks },
          hasArchives: facts.hasArchives,
          setsSafeUpdates: facts.setsSafeUpdates || (document.safeUpdates ?? declared.safeUpdates) !== undefined,
        });
  const couldLeaveOut = select('suggest-exclusion').flatMap(({ kind, location }) =>
    isDispensable(kind)
      ? `add ${formatSourceGlob(location)} to \`backup.volumes.exclude\`: it looks like ${DISPENSABLE[kind]}`
      : [],
  );
  return {
    decisions,
    roots: included.flatMap(({ needsRoot, realPath }) => (needsRoot ? realPath : [])),
    suggestions: [...new Set(couldLeaveOut), ...routine.suggestions],
    edits: [
      ...proposeDatabases(surveys, held),
      ...extendList(['backup', 'hostPaths'], settings.hostPaths, hostPaths),
      ...extendList(['backup', 'externalVolumes'], settings.externalVolumes, volumes),
      ...extendList(
        ['backup', 'volumes', 'exclude'],
        settings.volumes?.exclude,
        excluded.map(({ location }) => formatSourceGlob(location)),
      ),
      ...routine.edits,
    ],
  };
}

/** Every copy must be able to make the dump, and to archive the storage that a replay fills. */
function proposeDatabases(surveys: readonly Survey[], held: readonly Place[]): readonly YamlEdit[] {
  const canDump = ({ servers, places }: Survey, service: string): boolean => {
    const folder = servers.find(({ database }) => database.service === service)?.folder;
    return typeof folder === 'object' && places.some((place) => place.source === folder.source && held.includes(place));
  };
  return (surveys[0]?.servers ?? []).flatMap(({ isDeclared, database: { service, kind, upgrade } }) =>
    !isDeclared && surveys.every((survey) => canDump(survey, service))
      ? { path: ['databases', service], value: upgrade ? { kind, upgrade } : kind }
      : [],
  );
}

export function extendList(
  path: readonly string[],
  present: readonly string[] | undefined,
  wanted: readonly string[],
): readonly YamlEdit[] {
  const added = [...new Set(wanted)].filter((item) => !present?.includes(item)).sort();
  return added.length === 0 ? [] : [{ path, value: [...(present ?? []), ...added] }];
}
