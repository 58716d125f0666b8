// The description of a generated Compose project, and how the first one of a history is drawn.
import type { Choices } from './choices.ts';

export const IMAGE_KINDS = ['pulled', 'built', 'built from the root', 'built on the base'] as const;
export const INPUT_KINDS = ['file', 'writable file', 'folder', 'link', 'config', 'env file', '.env value'] as const;
export const STORAGE_KINDS = ['volume', 'folder', 'anonymous volume', 'host folder'] as const;

/** Something from git that a service reads. */
export interface Input {
  readonly kind: (typeof INPUT_KINDS)[number];
  name: string;
  version: number;
}

export interface Storage {
  readonly kind: (typeof STORAGE_KINDS)[number];
  readonly name: string;
  /** The host folder that Compose passes on to this anonymous volume, which has taken its place. */
  readonly passedOn?: string | undefined;
}

/** Returns the host folder that holds the data, if there is one. */
export const findHostFolder = ({ kind, name, passedOn }: Storage): string | undefined =>
  kind === 'host folder' ? name : passedOn;

export interface Service {
  /** Stays the same when the service is renamed. */
  readonly id: number;
  name: string;
  readonly isOneShot: boolean;
  image: (typeof IMAGE_KINDS)[number];
  imageVersion: number;
  /** The version of a file in the build context that `.dockerignore` excludes. */
  notesVersion: number;
  setting: number;
  argument: number;
  inputs: Input[];
  storage: Storage | null;
  /** The name of the damage that this version removes from its data at the start. Any other damage crashes it. */
  repairs: string | null;
  /** A number is the last part of a fixed address. */
  address: 'none' | 'dynamic' | number;
  hasHealthcheck: boolean;
  /** The ID of an earlier service, which must be healthy or completed first if it can be. */
  dependsOn: number | null;
  isInProfile: boolean;
  isStartFirst: boolean;
  restarts: boolean;
  replicas: number;
}

export type DefectKind =
  | 'invalid YAML'
  | 'crash'
  | 'missing image'
  | 'failing build'
  | 'failing healthcheck'
  | 'endless start'
  | 'failing pre hook'
  | 'failing post hook';

export interface Project {
  services: Service[];
  /** The last number that was used for a name or a version. */
  counter: number;
  baseVersion: number;
  readmeVersion: number;
  jobVersion: number;
  isProfileOn: boolean;
  readonly hooks: 'none' | 'jobs' | 'jobs and scaling';
  readonly rollsBack: boolean;
  readonly excludesCache: boolean;
  node: string;
  defect: { readonly kind: DefectKind; readonly service: number } | null;
}

export const listActive = (project: Project): Service[] =>
  project.services.filter((service) => project.isProfileOn || !service.isInProfile);

export const listServers = (project: Project): Service[] => listActive(project).filter(({ isOneShot }) => !isOneShot);

/** The service from which hook jobs inherit. Its profile may be off. */
export const getJobService = (project: Project): Service => project.services.find(({ isOneShot }) => !isOneShot)!;

/** Names a service's data, so that equal keys mean the same data to Compose. */
export const getDataKey = ({ name, storage }: Service): string | null =>
  storage && `${storage.kind} ${storage.kind === 'anonymous volume' ? `of ${name}` : storage.name}`;

export const listDataKeys = (project: Project): string[] =>
  listActive(project).flatMap((service) => getDataKey(service) ?? []);

/**
 * Whether a service may go on without its data. Removing a service only gives its data up, unless a new service appears
 * in the same change, which may be its successor.
 */
export function deprivesOfData(from: Project, to: Project): boolean {
  const [before, after] = [listActive(from), listActive(to)];
  const hasNewService = after.some(({ name }) => !before.some((old) => old.name === name));
  return before.some((service) => {
    const key = getDataKey(service);
    if (key === null || listDataKeys(to).includes(key)) return false;
    return hasNewService || after.some(({ id }) => id === service.id);
  });
}

/** Whether plain Compose accepts the project, no two servers share data by design, and its defect takes effect. */
export function isValid(project: Project): boolean {
  const active = listActive(project);
  const { defect } = project;
  const isSound = (service: Service): boolean => {
    const dependency = project.services.find(({ id }) => id === service.dependsOn);
    if (service.dependsOn !== null && (!dependency || dependency.isInProfile)) return false;
    if (service.storage && (service.isOneShot || service.isStartFirst || service.replicas > 1)) return false;
    if (service.isOneShot && (service.hasHealthcheck || service.restarts || service.isStartFirst)) return false;
    return service.replicas === 1 || !(service.isOneShot || typeof service.address === 'number');
  };
  return (
    project.services.every(isSound) &&
    listServers(project).length > 0 &&
    (defect === null ||
      active.some((service) => service.id === defect.service && listDefects(project, service).includes(defect.kind)))
  );
}

/** Lists a defect twice if it leaves a deploy half done, which is where the faults are. */
export function listDefects(project: Project, service: Service): DefectKind[] {
  const late: DefectKind[] = ['crash'];
  if (service.hasHealthcheck) late.push('failing healthcheck', 'endless start');
  if (project.hooks !== 'none') late.push('failing pre hook', 'failing post hook');
  return ['invalid YAML', service.image === 'pulled' ? 'missing image' : 'failing build', ...late, ...late];
}

export const drawInput = (project: Project, choices: Choices): Input => ({
  kind: choices.pick(INPUT_KINDS),
  name: `conf${++project.counter}`,
  version: 1,
});

export const drawStorage = (project: Project, choices: Choices): Storage => ({
  kind: choices.pick(['volume', 'folder', ...STORAGE_KINDS]),
  name: `data${++project.counter}`,
});

export function drawService(project: Project, choices: Choices, role: 'one-shot' | 'stateful' | 'stateless'): Service {
  const id = ++project.counter;
  const isOneShot = role === 'one-shot';
  const address = choices.chance(0.25) ? choices.pick(['dynamic', id + 1, id + 1]) : 'none';
  const earlier = project.services.findLast(({ isInProfile }) => !isInProfile);
  return {
    id,
    name: `${{ 'one-shot': 'migrate', stateful: 'db', stateless: 'web' }[role]}${id}`,
    isOneShot,
    image: choices.chance(0.2) ? choices.pick(IMAGE_KINDS.slice(1)) : 'pulled',
    imageVersion: 1,
    notesVersion: 1,
    setting: 1,
    argument: 1,
    inputs: Array.from({ length: choices.pick([0, 1, 1, 2]) }, () => drawInput(project, choices)),
    storage: role === 'stateful' ? drawStorage(project, choices) : null,
    repairs: null,
    address,
    hasHealthcheck: !isOneShot && choices.chance(0.4),
    dependsOn: earlier && choices.chance(earlier.isOneShot ? 0.9 : 0.5) ? earlier.id : null,
    isInProfile: earlier !== undefined && choices.chance(0.15),
    isStartFirst: role === 'stateless' && choices.chance(0.4),
    restarts: !isOneShot && choices.chance(0.4),
    replicas: role === 'stateless' && typeof address !== 'number' && choices.chance(0.1) ? 2 : 1,
  };
}

export function drawProject(choices: Choices, node: string): Project {
  const project: Project = {
    services: [],
    counter: 0,
    baseVersion: 1,
    readmeVersion: 1,
    jobVersion: 1,
    isProfileOn: choices.chance(0.5),
    hooks: choices.pick(['none', 'none', 'jobs', 'jobs and scaling']),
    rollsBack: choices.chance(0.3),
    excludesCache: choices.chance(0.4),
    node,
    defect: null,
  };
  const middle = choices.pick(['stateless', 'one-shot', 'one-shot', 'stateful']);
  for (const role of ['stateful', middle, 'stateless'] as const)
    project.services.push(drawService(project, choices, role));
  return project;
}

export function describeService(service: Service): string {
  const features = [
    service.image !== 'pulled' && service.image,
    service.storage && `data in ${service.storage.kind} ${service.storage.name}`,
    ...service.inputs.map(({ kind, name }) => `${kind} ${name}`),
    service.address !== 'none' && `${service.address === 'dynamic' ? 'dynamic' : 'fixed'} address`,
    service.hasHealthcheck && 'healthcheck',
    service.dependsOn !== null && `needs service ${service.dependsOn}`,
    service.isInProfile && 'in the profile',
    service.isStartFirst && 'start-first',
    service.restarts && 'restart policy',
    service.replicas > 1 && `${service.replicas} replicas`,
  ];
  return `${service.name} (${features.filter(Boolean).join(', ')})`;
}

export function describeProject(project: Project): string {
  const settings = [
    `hooks: ${project.hooks}`,
    project.rollsBack && 'onFailure: rollback',
    project.isProfileOn && 'profile on',
    project.excludesCache && 'backup.exclude',
  ];
  return [...project.services.map(describeService), ...settings.filter(Boolean)].join('; ');
}
