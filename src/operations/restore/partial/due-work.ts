// Works out which one-shots and hooks a partial restore runs, what they need, and which data they can write.

import type { ComposeProject } from '../../../core/compose/project.ts';
import { listDatabases } from '../../../core/databases/declared.ts';
import { isOneShot } from '../../../core/diff/one-shots.ts';
import { findProgram, flattenActions, type HookAction, isHttpAction } from '../../../core/hook/action.ts';
import { needsRunningService } from '../../../core/hook/kept-stopped.ts';
import { parseJobMount } from '../../../core/hook/mount.ts';
import type { HookPhase } from '../../../core/hook/phase.ts';
import { listOwnPhases, MIGRATING_RESTORE_PHASES } from '../../../core/hook/select-phases.ts';
import { isWithin } from '../../../core/paths.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { locateBindSource } from '../../../core/state/relative-bind.ts';
import { renderRestoreActions } from '../../hooks/due-phases.ts';
import type { HookSubject } from '../../hooks/load-revision.ts';
import type { Choice } from './narrow-archive.ts';
import type { StackPart } from './stack-parts.ts';

export interface DeployedChoice extends Choice {
  readonly applied: Applied;
  readonly subject: HookSubject;
  readonly model: ComposeProject;
}

export interface DueHook {
  readonly phase: HookPhase;
  /** Includes both branches of each `if`. */
  readonly actions: readonly HookAction[];
}

/** A one-shot or a hook action that runs code. */
interface Program {
  readonly service: string | null;
  /** A job's own mounts, which replace those of its service. */
  readonly volumes: readonly string[] | null;
  readonly hasOwnNetworks?: boolean;
}

/**
 * Lists the one-shots that may have to migrate the chosen data. One without data or dependencies of its own counts too,
 * because nothing shows which server it works on.
 */
export function listDueOneShots({ applied, parts }: DeployedChoice, affected: readonly string[]): readonly string[] {
  return applied.desired.services.flatMap(({ name, dependsOn, replicas }) => {
    const hasDependencies = dependsOn.length > 0 && !applied.desired.swarm;
    const isUnattached = !hasDependencies && parts.every(({ writers }) => !writers.includes(name));
    return replicas > 0 && isOneShot(applied, name) && (affected.includes(name) || isUnattached) ? name : [];
  });
}

export function listDueHooks(subject: HookSubject, isSameVersion: boolean): readonly DueHook[] {
  const { before, after } = isSameVersion ? listOwnPhases('restore') : MIGRATING_RESTORE_PHASES;
  return [...before, ...after]
    .map((phase) => ({ phase, actions: flattenActions(renderRestoreActions(subject, phase)) }))
    .filter(({ actions }) => actions.length > 0);
}

function listPrograms(actions: readonly HookAction[]): readonly Program[] {
  return actions.flatMap((action): Program[] => {
    const program = findProgram(action);
    if (!program) return [];
    if (program.context === 'http') return [{ service: null, volumes: null }];
    if (program.context === 'exec') return [{ service: program.service, volumes: null }];
    const { service, volumes, networks } = program;
    return [{ service, volumes, hasOwnNetworks: networks !== null }];
  });
}

/** Returns the job's own writable mounts, each with the parts that it overlaps. */
function matchJobMounts({ applied, parts }: DeployedChoice, { volumes }: Program) {
  return (volumes ?? [])
    .flatMap((text) => parseJobMount(text) ?? [])
    .filter(({ source, readOnly }) => source !== '' && !readOnly)
    .map(({ kind, source }) => {
      if (kind === 'volume') return { source, parts: parts.filter(({ name }) => name === source) };
      const path = locateBindSource(applied.desired, source);
      const overlaps = ({ name, data }: StackPart): boolean =>
        name === source || isWithin(path, data.source) || isWithin(data.source, path);
      return { source, parts: parts.filter((part) => part.path !== null && overlaps(part)) };
    });
}

export function listMountedParts(choice: DeployedChoice, program: Program): readonly StackPart[] {
  if (program.volumes) return matchJobMounts(choice, program).flatMap(({ parts }) => parts);
  return choice.parts.filter(({ writers }) => writers.some((writer) => writer === program.service));
}

const listProgramDependencies = ({ model }: DeployedChoice, { service }: Program): readonly string[] =>
  service === null ? [] : withDependencies(model, [service]).filter((name) => name !== service);

const listDatabaseServices = ({ subject }: DeployedChoice): readonly string[] =>
  listDatabases(subject.stack).map(({ service }) => service);

/** Lists the servers that a program may call. Without `depends_on`, nothing rules out any of them. */
function listReachedServers(choice: DeployedChoice, program: Program): readonly string[] {
  const dependencies = listProgramDependencies(choice, program);
  const isOffline = !program.hasOwnNetworks && choice.model.services[program.service ?? '']?.network_mode === 'none';
  if (isOffline) return dependencies;
  if (dependencies.length === 0) return Object.keys(choice.model.services);
  return [...dependencies, ...listDatabaseServices(choice)];
}

/**
 * Finds the parts that stay although the one-shots and hooks can write them, through a mount or through a server.
 * `jobMounts` are the writable mounts that only a job has, which no backup covers. `reached` names further parts
 * that the hooks are known to write.
 */
export function findExposedData(
  choice: DeployedChoice,
  oneShots: readonly string[],
  hooks: readonly DueHook[],
  reached: readonly string[],
): { readonly parts: readonly StackPart[]; readonly jobMounts: readonly string[] } {
  const programs = [
    ...oneShots.map((service) => ({ service, volumes: null })),
    ...hooks.flatMap(({ actions }) => listPrograms(actions)),
  ];
  const mounted = programs.flatMap((program) => listMountedParts(choice, program));
  const servers = programs.flatMap((program) => listReachedServers(choice, program));
  const unknown = programs
    .flatMap((program) => matchJobMounts(choice, program))
    .filter(({ parts }) => parts.length === 0);
  return {
    parts: choice.parts
      .filter((part) => !choice.chosen.includes(part))
      .filter(
        (part) =>
          reached.includes(part.name) ||
          mounted.includes(part) ||
          part.writers.some((writer) => servers.includes(writer)),
      ),
    jobMounts: [...new Set(unknown.map(({ source }) => source))],
  };
}

/**
 * Lists the services to start before `pre_update`, which in an update finds the stack running. The others wait for the
 * migrated data.
 */
export function listEarlyServices(choice: DeployedChoice, hooks: readonly DueHook[]): readonly string[] {
  const { applied, model, chosen } = choice;
  const actions = hooks.find(({ phase }) => phase === 'pre_update')?.actions ?? [];
  if (actions.length === 0) return [];
  const programs = listPrograms(actions);
  const mounted = programs.flatMap((program) => listMountedParts(choice, program));
  const servers = [
    ...Object.keys(model.services).filter((name) => actions.some(isHttpAction) || needsRunningService(actions, name)),
    ...programs.flatMap((program) => listProgramDependencies(choice, program)),
    ...listDatabaseServices(choice),
    // A job reaches the data that it does not mount only through that data's server.
    ...chosen.filter((part) => !mounted.includes(part)).flatMap(({ writers }) => writers),
  ];
  return withDependencies(
    model,
    servers.filter((name) => !isOneShot(applied, name)),
  );
}
