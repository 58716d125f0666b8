// Turns the survey of the stacks that share one settings file into the edits of that file.
import { type DataKind, DISPENSABLE, isDispensable } from '../../core/protect/classify.ts';
import {
  type Decision,
  decidePlace,
  listNewParts,
  type Place,
  type PlaceContext,
} from '../../core/protect/decide-place.ts';
import { proposeRoutine } from '../../core/protect/propose-routine.ts';
import { proposeSavings } from '../../core/protect/propose-savings.ts';
import type { SharedTime } from '../../core/protect/share-schedules.ts';
import { isLarge } from '../../core/protect/subfolders.ts';
import { formatSourceGlob } from '../../core/spec/backup-selection.ts';
import type { YamlEdit } from '../../core/spec/edit-yaml.ts';
import { type BackupConfig, hasDumpJobs, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import type { StackFile } from './stack-file.ts';
import { MAX_PARTS } from './survey-contents.ts';
import type { Server } from './survey-servers.ts';

export interface Survey {
  readonly declared: LoadedStack;
  readonly places: readonly Place[];
  readonly servers: readonly Server[];
}

/** The stacks that share one settings file. */
export interface FileSurvey {
  readonly file: StackFile;
  readonly stacks: readonly Survey[];
  readonly hasArchives: boolean;
  readonly hasSettingsFile: boolean;
  readonly hasRestic: boolean;
  /** Whether the checkout's fleet.yaml sets `defaults.safeUpdates`. */
  readonly setsSafeUpdates: boolean;
  readonly backupDefaults: BackupConfig | undefined;
  readonly sharedTime?: SharedTime;
}

export interface Proposal {
  readonly edits: readonly YamlEdit[];
  readonly roots: readonly string[];
  readonly decisions: ReadonlyMap<Place, Decision>;
  readonly suggestions: readonly string[];
}

function toContext({ file: { document }, stacks, hasArchives, hasSettingsFile }: FileSurvey): PlaceContext {
  const { declared } = stacks[0]!;
  const app = loadBackupSpec(declared);
  const committed = declared.inheritsBackupSchedule ? null : declared.backup;
  return {
    places: stacks.flatMap(({ places }) => places),
    hasBackups: hasArchives || Boolean(document.backup ?? committed ?? app?.schedule),
    mayExclude: !app?.volumes && !app?.databases && !hasDumpJobs(app),
    hasSettingsFile,
  };
}

export function decidePlaces(survey: FileSurvey): Proposal['decisions'] {
  const context = toContext(survey);
  return new Map(context.places.map((place) => [place, decidePlace(place, context)]));
}

/** Whether backups will include this volume or folder once the decision about it is committed. */
export const isHeld = ({ verdict }: Place, decision: Decision | undefined): boolean =>
  decision?.change === 'include' ||
  verdict.reason === 'missing' ||
  (verdict.status === 'captured' && decision?.change !== 'exclude');

export function proposeSettings(survey: FileSurvey): Proposal {
  const { stacks: surveys, hasArchives } = survey;
  const { path, document } = survey.file;
  const { declared } = surveys[0]!;
  const settings = mergeBackupSettings(loadBackupSpec(declared), document.backup ?? null);
  const context = toContext(survey);
  const { places } = context;
  const decisions = decidePlaces(survey);
  const select = (change: Decision['change']) => places.filter((place) => decisions.get(place)?.change === change);
  const [included, excluded] = [select('include'), select('exclude')];
  const held = places.filter((place) => isHeld(place, decisions.get(place)));
  const unlisted = included.filter(({ verdict }) => verdict.reason === 'not-included');
  const hostPaths = unlisted.flatMap(({ type, source }) => (type === 'external-volume' ? [] : source));
  const volumes = unlisted.flatMap(({ type, location }) => (type === 'external-volume' ? location.name : []));
  // `settings` omits a drill that is switched off, so the stack's declared settings are merged in too.
  const own = { ...(!declared.inheritsBackupSchedule && declared.backup), ...settings, ...document.backup };
  const inherited = own.schedule === undefined ? survey.backupDefaults : undefined;
  const savings = { settings: { ...inherited, ...own }, written: document.backup, held, hasRestic: survey.hasRestic };
  const routine =
    held.length === 0
      ? { edits: [], suggestions: [] }
      : proposeRoutine({
          file: path,
          sharedTime: survey.sharedTime,
          settings: own,
          inherited,
          hooks: { ...declared.hooks, ...document.hooks },
          hasArchives,
          setsSafeUpdates: survey.setsSafeUpdates || (document.safeUpdates ?? declared.safeUpdates) !== undefined,
        });
  const couldLeaveOut = select('suggest-exclusion').map(
    ({ kind, location, owner }) =>
      `add ${formatSourceGlob(location)} to \`backup.volumes.exclude\`: ${explainOmission(kind, owner?.stack)}`,
  );
  const listedTwice = held.flatMap(({ owner, isListed, location }) =>
    owner?.isBackedUp && isListed
      ? `add ${formatSourceGlob(location)} to \`backup.volumes.exclude\`: ${explainOmission('data', owner.stack)}`
      : [],
  );
  const parts = proposeParts(held, context, document.backup?.exclude);
  return {
    decisions,
    roots: included.flatMap(({ needsRoot, realPath }) => (needsRoot ? realPath : [])),
    suggestions: [...new Set([...couldLeaveOut, ...listedTwice, ...parts.suggestions]), ...routine.suggestions],
    edits: [
      ...proposeDatabases(surveys, held),
      ...extendList(['backup', 'hostPaths'], settings.hostPaths, hostPaths),
      ...extendList(['backup', 'externalVolumes'], settings.externalVolumes, volumes),
      ...extendList(
        ['backup', 'volumes', 'exclude'],
        settings.volumes?.exclude,
        excluded.map(({ location }) => formatSourceGlob(location)),
      ),
      ...parts.edits,
      ...routine.edits,
      ...(held.length === 0 ? [] : proposeSavings(savings)),
    ],
  };
}

const explainOmission = (kind: DataKind, owner: string | undefined): string =>
  owner === undefined && isDispensable(kind) ? `it looks like ${DISPENSABLE[kind]}` : `it belongs to ${owner}`;

/**
 * Proposes the subfolders to leave out of backups. They are excluded only from a volume or folder that no backup has
 * held so far. For any other, the exclusion is only suggested.
 */
function proposeParts(
  held: readonly Place[],
  context: PlaceContext,
  present: BackupConfig['exclude'] = {},
): Pick<Proposal, 'edits' | 'suggestions'> {
  const edits: YamlEdit[] = [];
  const suggestions: string[] = [];
  for (const [glob, copies] of Map.groupBy(held, ({ location }) => formatSourceGlob(location))) {
    // The stacks of one settings file share `backup.exclude`, so a subfolder is excluded only if all of them agree.
    const [first = [], ...others] = copies.map((place) => (place.isSecret ? [] : listNewParts(place, context)));
    const parts = first.filter(({ path }) => others.every((list) => list.some((other) => other.path === path)));
    const isFirstBackup = copies.every(
      ({ verdict, isListed }) => !isListed && (verdict.status !== 'captured' || !context.hasBackups),
    );
    const before = Object.hasOwn(present, glob) ? present[glob]! : [];
    const paths = parts.map(({ path }) => path).slice(0, MAX_PARTS - before.length);
    if (isFirstBackup) edits.push(...extendList(['backup', 'exclude', glob], before, paths));
    else
      for (const { path, kind, owner, sizeBytes } of parts)
        if (owner !== undefined || isLarge(sizeBytes))
          suggestions.push(`add ${path} to \`backup.exclude\` of ${glob}: ${explainOmission(kind, owner)}`);
  }
  return { edits, suggestions };
}

/**
 * Declares a database only if every stack that shares the settings file can dump it, and backs up the volume or folder
 * into which a restore would load the dump.
 */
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
