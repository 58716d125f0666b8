// Finds the data that each hook action of a partial restore can write, and which of that data is a database.

import { basename } from 'node:path';
import { type ComposeProject, listMounts, parseProject } from '../../../core/compose/project.ts';
import { isCacheOrIndex } from '../../../core/databases/products.ts';
import { listDatabaseServers } from '../../../core/databases/servers.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import { findCommand, findContainerJob, type HookAction } from '../../../core/hook/action.ts';
import type { DueAction, Reach, WritableData } from '../../../core/hook/choose-actions.ts';
import { classifyPlace, DATABASE_FILE_NAMES } from '../../../core/protect/classify.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import { readSettingNames } from '../../../core/status/missed-hosts.ts';
import type { NextBackup } from '../../backup/capture/plan-capture.ts';
import type { OperationContext } from '../../context.ts';
import { type DatabaseUse, findUsedDatabases } from '../../links/database-uses.ts';
import { type DeployedChoice, type DueHook, listMountedParts } from './due-work.ts';
import type { StackPart } from './stack-parts.ts';

/** How many levels of folders are searched for the database of an action that has no other. */
const DEEP_SEARCH = 3;

export interface Survey extends DeployedChoice, Pick<NextBackup, 'payloads'> {
  readonly ctx: OperationContext;
  readonly signal: AbortSignal;
}

/** The settings of a job or command, or of its service, that can name a host. */
interface Settings {
  readonly environment?: Readonly<Record<string, unknown>> | undefined;
  readonly command?: unknown;
}

interface Access {
  readonly service: string | null;
  /** Its own service, and those that it uses. */
  readonly services: readonly string[];
  readonly parts: readonly StackPart[];
  readonly hasNetwork: boolean;
}

export async function listDueActions(survey: Survey, hooks: readonly DueHook[]): Promise<readonly DueAction[]> {
  const due = hooks.flatMap(({ phase, actions }) => actions.map((action) => ({ phase, action })));
  const accesses = await Promise.all(due.map(({ action }) => findAccess(survey, action)));
  const programs = accesses.filter((access) => access !== null);
  const uses = programs.length > 0 ? await findUsedDatabases(survey.ctx, survey.applied, survey.signal) : [];
  const databases = await findDatabases(survey, programs, uses);
  const describePart = (part: StackPart): WritableData => ({
    name: part.name,
    goesBack: survey.chosen.includes(part),
    isDatabase: databases.has(part),
  });
  const toReach = ({ service, services, parts, hasNetwork }: Access): Reach => {
    const writes = parts.map(describePart);
    // A job with mounts of its own cannot reach the SQLite file that only its service mounts.
    const served = [...databases].filter(({ writers }) => writers.some((writer) => isServer(survey, writer, service)));
    const nearby = served.map(describePart);
    for (const use of uses) {
      const list = use.services.some((client) => services.includes(client)) ? writes : nearby;
      list.push({ name: `the database of ${use.provider}`, goesBack: false, isDatabase: true });
    }
    return { service, writes, nearby: hasNetwork ? nearby : [] };
  };
  return due.map((entry, index) => ({ ...entry, reach: accesses[index] ? toReach(accesses[index]) : null }));
}

const listServers = ({ applied, subject }: Survey): readonly string[] =>
  listDatabaseServers(applied.desired, subject.stack).map(({ name }) => name);

/** Whether a program of the `client` service may call the service. A service does not call those that depend on it. */
const isServer = (survey: Survey, service: string, client: string | null): boolean =>
  listServers(survey).includes(service) || !withDependencies(survey.model, [service]).includes(client ?? '');

async function findAccess(survey: Survey, action: HookAction): Promise<Access | null> {
  const program = findCommand(action);
  if (!program) return null;
  const { service } = program;
  const job = findContainerJob(action);
  const model = await loadModel(survey, service);
  const declared = model.services[service ?? ''];
  const dependencies = Object.keys(declared?.depends_on ?? {});
  const used = withDependencies(model, [...dependencies, ...listNamedServices(model, [program, declared ?? {}])]);
  const volumes = job?.volumes ?? (model === survey.model ? null : formatMounts(model, service ?? ''));
  const mounted = listMountedParts(survey, { service, volumes });
  return {
    service,
    services: [service ?? '', ...used],
    parts: survey.parts.filter((part) => mounted.includes(part) || part.writers.some((name) => used.includes(name))),
    hasNetwork: Boolean(job?.networks?.length) || declared?.network_mode !== 'none',
  };
}

/** The deployed model lacks a service whose profile is off, as that of a tool often is. */
async function loadModel({ ctx, model, subject, signal }: Survey, service: string | null): Promise<ComposeProject> {
  if (service === null || Object.hasOwn(model.services, service)) return model;
  const resolved = await ctx.resolver.resolveForJob(subject.stack, subject.snapshot, service, signal, 'open');
  return parseProject(resolved.model.text);
}

const formatMounts = (model: ComposeProject, service: string): readonly string[] =>
  listMounts(model, service).flatMap(({ source, target, read_only: isReadOnly }) =>
    source && !isReadOnly ? `${source}:${target}` : [],
  );

/** Lists the services that the settings name as a host, as `DB_HOST=db` and `psql -h db` do. */
function listNamedServices({ services }: ComposeProject, settings: readonly Settings[]): readonly string[] {
  const texts = settings.flatMap(({ environment, command }) => [
    ...Object.entries(environment ?? {}).map(([name, value]) => `${name}=${value}`),
    [command].flat().join(' '),
  ]);
  const { hosts } = readSettingNames(texts, (text) => text);
  return Object.entries(services).flatMap(([name, { container_name: container = '', networks }]) => {
    const aliases = Object.values(networks ?? {}).flatMap((network) => network?.aliases ?? []);
    return [name, container, ...aliases].some((host) => hosts.has(host)) ? name : [];
  });
}

function looksLikeDatabase({ model }: Survey, { name, data }: StackPart, files: readonly string[] = []): boolean {
  const uses = data.mounts.map((mount) => ({ ...mount, image: model.services[mount.service]?.image ?? '' }));
  return classifyPlace({ name, uses, files }) === 'database';
}

/** Looks at the files only for the actions that can write both kinds of data. */
async function findDatabases(
  survey: Survey,
  programs: readonly Access[],
  uses: readonly DatabaseUse[],
): Promise<ReadonlySet<StackPart>> {
  const databases = new Set(survey.parts.filter((part) => looksLikeDatabase(survey, part)));
  for (const server of listServers(survey)) {
    const own = survey.parts.filter(({ writers }) => writers.includes(server));
    if (!own.some((part) => databases.has(part))) for (const part of own) databases.add(part);
  }
  const isChosen = (part: StackPart): boolean => survey.chosen.includes(part);
  const listUses = ({ services }: Access) => uses.filter((use) => use.services.some((name) => services.includes(name)));
  const mixed = programs.filter(
    (access) => access.parts.some(isChosen) && (!access.parts.every(isChosen) || listUses(access).length > 0),
  );
  const search = async (some: readonly Access[], depth: number): Promise<void> => {
    for (const part of new Set(some.flatMap(({ parts }) => parts)))
      if (!databases.has(part) && (await holdsDatabaseFile(survey, part, depth))) databases.add(part);
  };
  await search(mixed, 1);
  const lacksMainDatabase = (access: Access): boolean =>
    listUses(access).every(({ provider, server }) => runsCacheOrIndex(survey, provider, server)) &&
    access.parts
      .filter((part) => databases.has(part))
      .every(({ writers }) => writers.some((writer) => runsCacheOrIndex(survey, survey.applied.stack, writer)));
  await search(mixed.filter(lacksMainDatabase), DEEP_SEARCH);
  return databases;
}

function runsCacheOrIndex({ ctx }: Survey, stack: string, service: string): boolean {
  const deployed = ctx.deps.store.applied(stack)?.desired.services.find(({ name }) => name === service);
  return isCacheOrIndex(deployed?.image ?? '');
}

/** A failed search throws, because the action would otherwise run although its signers read that it is skipped. */
async function holdsDatabaseFile(survey: Survey, part: StackPart, depth: number): Promise<boolean> {
  const source = part.data.capture?.source;
  // A database among uploads or documents is a user's file.
  if (!source || source.kind === 'file' || !looksLikeDatabase(survey, part, ['any.db'])) return false;
  const file = await survey.payloads
    ?.findFile(source, DATABASE_FILE_NAMES, depth, survey.signal)
    .catch(ignoreCodes('PAYLOAD_MISSING'));
  return looksLikeDatabase(survey, part, [basename(file ?? '')]);
}
