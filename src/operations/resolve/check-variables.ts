// Reports variables that are unset or have no effect.

import { resolve } from 'node:path';
import type { ComposeProject } from '../../core/compose/project.ts';
import { listUsedPaths } from '../../core/render/mounts/used-paths.ts';
import { locateSecretParts } from '../../core/render/secrets/dollar-names.ts';
import { MASKED_VARIABLE } from '../../core/start-check/value-gaps.ts';
import { formatUnset } from '../../core/state/desired.ts';
import type { UnsetMount } from './inputs/stage-inputs.ts';
import type { Resolution } from './resolution.ts';

export const SET_VARIABLE_HELP =
  'set it in `vars` of stack.yaml or in a .env in git or the overlay, or give it a default';

const IGNORED_VARS: Readonly<Record<string, string>> = {
  HOME: 'use another name: Compose gets the HOME of Windlass',
  PATH: 'use another name: Compose gets the PATH of Windlass',
  COMPOSE_ENV_FILES: 'use `envFiles` in stack.yaml',
  COMPOSE_DISABLE_ENV_FILE: 'use `envFiles` in stack.yaml',
  DOCKER_DEFAULT_PLATFORM: 'set `platform` on the services',
  COMPOSE_COMPATIBILITY: 'set `container_name` on the services',
};

export function warnAboutIgnoredVars(resolution: Resolution, vars: Readonly<Record<string, string>>): void {
  for (const [name, help] of Object.entries(IGNORED_VARS))
    if (name in vars)
      resolution.warn({ code: 'VAR_IGNORED', summary: `${name} in \`vars\` does not configure Compose`, help });
}

/** The names of unset variables as they may be printed. A name that may be a part of a secret is replaced with its place. */
export function describeUnset({ interpolatedFiles, unsetPlaces }: Resolution, names: Iterable<string>): string[] {
  const secretParts = locateSecretParts(interpolatedFiles.values(), unsetPlaces);
  const describe = (name: string): string => (secretParts.has(name) ? MASKED_VARIABLE + secretParts.get(name) : name);
  return [...new Set(Array.from(names, describe))].sort();
}

/** The variables that are listed without a value, as in `environment: [NAME]`, and that nothing sets. */
function listPassedThrough(project: ComposeProject): readonly string[] {
  const services = Object.values(project.services);
  const variables = services.flatMap((service) => Object.entries({ ...service.build?.args, ...service.environment }));
  return [...new Set(variables.flatMap(([name, value]) => (value === null ? name : [])))].sort();
}

/** Blocks the stack if an unset variable changed a bind source of `project`, and warns otherwise. */
export function checkUnsetVariables(
  resolution: Resolution,
  project: ComposeProject,
  mounts: readonly UnsetMount[],
): void {
  const binds = mounts.length === 0 ? [] : listUsedPaths(project).filter(({ kind }) => kind === 'bind');
  for (const { variables, source, target, place } of mounts) {
    const bind = binds.find((used) => used.path === source && resolve('/', used.target ?? '') === resolve('/', target));
    if (bind)
      resolution.block({
        code: 'MOUNT_VARIABLE_UNSET',
        summary: `no value for ${describeUnset(resolution, variables).join(', ')}: ${bind.user} would mount ${source.replace(resolution.treeDir, '.')}`,
        help: SET_VARIABLE_HELP,
        place,
      });
  }
  const passedThrough = listPassedThrough(project);
  if (passedThrough.length > 0)
    resolution.warn({
      code: 'COMPOSE_VARIABLE_UNSET',
      summary: `no value for ${passedThrough.join(', ')}: Windlass passes nothing on from its own environment`,
      help: SET_VARIABLE_HELP,
    });
  if (resolution.unset.size === 0) return;
  resolution.desiredFields = { ...resolution.desiredFields, unset: describeUnset(resolution, resolution.unset) };
  resolution.warn({
    code: 'COMPOSE_VARIABLE_UNSET',
    summary: formatUnset(resolution.desiredFields) ?? '',
    help: SET_VARIABLE_HELP,
  });
}
