// Compares a stack's configs and secrets with those of the cluster.
import { type ComposeMount, getFilePath } from '../compose/project.ts';
import { Fault } from '../fault.ts';
import type { DesiredSwarm, DesiredSwarmFile, SwarmFileKind } from './desired.ts';
import { FILE_LABEL } from './file-names.ts';
import {
  type ContainerSpec,
  type FileTarget,
  NAMESPACE_LABEL,
  type ObservedSwarm,
  type ServiceSpec,
  type SwarmFile,
} from './objects.ts';

export interface ServiceFiles extends Required<Pick<ContainerSpec, 'Configs' | 'Secrets'>> {
  /** Replaces the service's `volumes`, in Compose's long syntax. It lacks the bind mounts that became configs. */
  readonly volumes: readonly ComposeMount[];
}

export interface SwarmFiles {
  readonly files: readonly DesiredSwarmFile[];
  /** The content of each config and secret, by its name in the cluster. It includes secret values. */
  readonly contents: ReadonlyMap<string, Uint8Array>;
  /** By the service's name in the Compose file. */
  readonly services: ReadonlyMap<string, ServiceFiles>;
}

/** The IDs of configs and of secrets, by their names in the cluster. */
export type FileIds = Readonly<Record<SwarmFileKind, ReadonlyMap<string, string>>>;

export interface FileChange {
  /** `configs.TARGET` or `secrets.TARGET`. */
  readonly path: string;
  readonly before: string | null;
  readonly after: string | null;
  /** Explains a change that the repository does not show. */
  readonly note?: string;
}

interface FileUse {
  readonly kind: SwarmFileKind;
  readonly name: string;
  readonly file: FileTarget | undefined;
}

const KINDS = ['config', 'secret'] as const;
const ACTIVE_TASK_STATES = new Set('new pending assigned accepted preparing ready starting running'.split(' '));

const listObserved = (observed: ObservedSwarm, kind: SwarmFileKind): readonly SwarmFile[] => observed[`${kind}s`];

const findObserved = (observed: ObservedSwarm, kind: SwarmFileKind, name: string): SwarmFile | undefined =>
  listObserved(observed, kind).find(({ Spec }) => Spec.Name === name);

const isOwn = ({ Spec }: SwarmFile): boolean => Spec.Labels?.[FILE_LABEL] !== undefined;

/** The task of a plugin or of a network attachment has no container spec. */
const listUses = (container: ContainerSpec | undefined): readonly FileUse[] => [
  ...(container?.Configs ?? []).map(
    ({ ConfigName, File }): FileUse => ({ kind: 'config', name: ConfigName, file: File }),
  ),
  ...(container?.Secrets ?? []).map(
    ({ SecretName, File }): FileUse => ({ kind: 'secret', name: SecretName, file: File }),
  ),
];

const withContainer = (spec: ServiceSpec, fields: Partial<ContainerSpec>): ServiceSpec => ({
  ...spec,
  TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, ...fields } },
});

export const createMissingFileFault = (kind: SwarmFileKind, name: string): Fault =>
  new Fault('SWARM_FILE_MISSING', `the ${kind} ${name} does not exist in the cluster`, { data: { kind, name } });

export function withFileIds(spec: ServiceSpec, ids: FileIds): ServiceSpec {
  const { Configs, Secrets } = spec.TaskTemplate.ContainerSpec;
  const getId = (kind: SwarmFileKind, name: string): string => {
    const id = ids[kind].get(name);
    if (id === undefined) throw createMissingFileFault(kind, name);
    return id;
  };
  return withContainer(spec, {
    ...(Configs && { Configs: Configs.map((use) => ({ ...use, ConfigID: getId('config', use.ConfigName) })) }),
    ...(Secrets && { Secrets: Secrets.map((use) => ({ ...use, SecretID: getId('secret', use.SecretName) })) }),
  });
}

/**
 * Keeps the configs of an adopted service that already have the desired content, and its spelling of equal targets, so
 * that its tasks need not restart.
 */
export function keepEqualConfigs(
  spec: ServiceSpec,
  live: ServiceSpec | undefined,
  desired: DesiredSwarm,
  observed: ObservedSwarm,
): ServiceSpec {
  const { Configs, Secrets } = spec.TaskTemplate.ContainerSpec;
  const liveUses = listUses(live?.TaskTemplate.ContainerSpec);
  const findLive = (kind: SwarmFileKind, file: FileTarget | undefined): FileUse | undefined =>
    liveUses.find(
      (use) =>
        use.kind === kind && file && use.file && getFilePath(kind, use.file.Name) === getFilePath(kind, file.Name),
    );
  const keepTarget = <Use extends { readonly File?: FileTarget }>(kind: SwarmFileKind, use: Use): Use => {
    const Name = findLive(kind, use.File)?.file?.Name;
    return Name === undefined ? use : { ...use, File: { ...use.File, Name } };
  };
  const selectName = (name: string, liveUse: FileUse | undefined): string => {
    const wanted = desired.files.find(({ kind, spec }) => kind === 'config' && spec.Name === name);
    const current = liveUse && findObserved(observed, 'config', liveUse.name);
    if (!wanted?.contentDigest || !current || isOwn(current)) return name;
    const isEqual =
      current.contentDigest === wanted.contentDigest &&
      JSON.stringify(current.Spec.Templating ?? null) === JSON.stringify(wanted.spec.Templating ?? null);
    return isEqual ? current.Spec.Name : name;
  };
  return withContainer(spec, {
    ...(Configs && {
      Configs: Configs.map((use) => ({
        ...keepTarget('config', use),
        ConfigName: selectName(use.ConfigName, findLive('config', use.File)),
      })),
    }),
    ...(Secrets && { Secrets: Secrets.map((use) => keepTarget('secret', use)) }),
  });
}

/** Warns about external configs and secrets that do not exist. A hook or an earlier stack may still create them. */
export const listMissingFileWarnings = (
  desired: DesiredSwarm | undefined,
  observed: ObservedSwarm,
): readonly string[] =>
  (desired?.files ?? [])
    .filter(({ kind, spec, isExternal }) => isExternal && !findObserved(observed, kind, spec.Name))
    .map(
      ({ kind, spec: { Name } }) =>
        `external ${kind} ${Name} does not exist in the Swarm; run \`docker ${kind} create ${Name} FILE\``,
    );

/** Lists the differences by path in the container, so that the order of the lists does not count. */
export function describeFileChanges(
  spec: ServiceSpec,
  live: ServiceSpec,
  desired: DesiredSwarm,
  observed: ObservedSwarm,
): readonly FileChange[] {
  const index = ({ TaskTemplate }: ServiceSpec): ReadonlyMap<string, FileUse> =>
    new Map(
      listUses(TaskTemplate.ContainerSpec).map((use) => [
        `${use.kind}s.${use.file ? getFilePath(use.kind, use.file.Name) : use.name}`,
        use,
      ]),
    );
  const [before, after] = [index(live), index(spec)];
  return [...new Set([...before.keys(), ...after.keys()])].sort().flatMap((path) => {
    const [from, to] = [before.get(path), after.get(path)];
    const change = { path, before: formatUse(from), after: formatUse(to) };
    if (change.before === change.after) return [];
    const note = from && to && from.name !== to.name ? explainReplacement(from, to, desired, observed) : null;
    return [note === null ? change : { ...change, note }];
  });
}

function formatUse(use: FileUse | undefined): string | null {
  if (!use?.file) return use?.name ?? null;
  const { UID, GID, Mode } = use.file;
  const access = `${UID || 0}:${GID || 0}, mode 0${Mode.toString(8)}`;
  return access === '0:0, mode 0444' ? use.name : `${use.name} (${access})`;
}

function explainReplacement(from: FileUse, to: FileUse, desired: DesiredSwarm, observed: ObservedSwarm): string | null {
  const current = findObserved(observed, from.kind, from.name);
  const wanted = desired.files.find(({ kind, spec }) => kind === to.kind && spec.Name === to.name);
  if (!current || isOwn(current) || !wanted || wanted.isExternal) return null;
  const reason = wanted.contentDigest ? 'differs from the file in git' : 'cannot be compared with the declared content';
  return `${from.name} was not created by Windlass and ${reason}; it is replaced, and stays in the cluster`;
}

/**
 * Lists the configs and secrets that Windlass created for a stack and that nothing needs. Swarm itself protects only
 * those of current specs, but its rollback returns to the previous spec, and a paused update leaves tasks of older
 * ones.
 */
export function listUnusedFiles(
  namespace: string,
  keep: DesiredSwarm | null,
  observed: ObservedSwarm,
): readonly { readonly kind: SwarmFileKind; readonly file: SwarmFile }[] {
  const serviceIds = new Set(observed.services.map(({ ID }) => ID));
  const templates = [
    ...observed.services.flatMap(({ Spec, PreviousSpec }) => [Spec.TaskTemplate, PreviousSpec?.TaskTemplate]),
    ...observed.tasks
      .filter(({ ServiceID, Status }) => serviceIds.has(ServiceID) && ACTIVE_TASK_STATES.has(Status.State))
      .filter(({ DesiredState }) => ACTIVE_TASK_STATES.has(DesiredState))
      .map(({ Spec }) => Spec),
  ];
  const needed = new Set([
    ...templates.flatMap((template) => listUses(template?.ContainerSpec)).map(({ kind, name }) => `${kind}/${name}`),
    ...(keep?.files ?? []).map(({ kind, spec }) => `${kind}/${spec.Name}`),
  ]);
  return KINDS.flatMap((kind) =>
    listObserved(observed, kind)
      .filter((file) => isOwn(file) && file.Spec.Labels?.[NAMESPACE_LABEL] === namespace)
      .filter(({ Spec }) => !needed.has(`${kind}/${Spec.Name}`))
      .map((file) => ({ kind, file })),
  );
}
