// The rule for a takeover that would lose settings of the running containers.

import { join, relative, resolve } from 'node:path';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { replacesContainer } from '../../core/diff/safe-repairs.ts';
import { isWithin } from '../../core/paths.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { Dependencies } from '../dependencies.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { stageInputs } from '../resolve/inputs/stage-inputs.ts';
import { Resolution } from '../resolve/resolution.ts';
import { getTreeDir } from '../stack-paths.ts';
import { EDITED_INPUT_HELP, listEditedInputs } from '../takeover/edited-inputs.ts';
import { listLostFiles } from '../takeover/review-takeover.ts';

const MAX_LOSSES_SHOWN = 10;

export async function listLostSettings(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { name, diff } = evaluated;
  const { losses = [] } = diff;
  if (losses.length === 0) return [];
  const more = losses.length > MAX_LOSSES_SHOWN ? ` and ${losses.length - MAX_LOSSES_SHOWN} more` : '';
  // The edited files are only a hint, so a failure to find them must not hide the refusal.
  const edited = await findEditedInputs(deps, evaluated).catch(() => []);
  const cause = edited.length > 0 ? `; its checkout has uncommitted edits in ${edited.join(', ')}` : '';
  const cures = [
    ...(edited.length > 0 ? [EDITED_INPUT_HELP] : []),
    ...(await suggestSources(deps, evaluated)),
    `to keep missing variables, run \`windlass stack save-values ${name}\`, or declare them in \`vars\` and with \`windlass vault set KEY\``,
  ];
  return [
    {
      code: 'DATA_NOT_ADOPTED',
      services: diff.changes.filter(replacesContainer).map(({ service }) => service),
      message: `it runs with settings that it would lose: ${losses.slice(0, MAX_LOSSES_SHOWN).join(', ')}${more}${cause}`,
      cure: cures.join('; '),
      acceptedBy: 'accept-loss',
    },
  ];
}

async function findEditedInputs(
  deps: Dependencies,
  { stack, snapshot, index }: EvaluatedStack,
): Promise<readonly string[]> {
  const resolution = new Resolution(deps, { stack, snapshot, variant: {}, secretUse: 'closed', signal: undefined });
  await stageInputs(resolution, renderDeclaration(stack, snapshot));
  return listEditedInputs(resolution, index);
}

/** Names the files from which the containers were made, where the stack does not use them. */
async function suggestSources(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly string[]> {
  const { name, stack, resolved, index } = evaluated;
  const lost = listLostFiles(evaluated);
  if (lost.length > 0) return [`put back ${lost.join(', ')}, which the last deploy read from the host`];
  const tree = getTreeDir(deps.settings.stateDir, name);
  const foreign = listProjectContainers(index, resolved.desired.project).filter(
    ({ workingDir }) => workingDir !== '' && !isWithin(workingDir, tree),
  );
  const workingDir = foreign[0]?.workingDir;
  if (workingDir === undefined || stack.layout.kind !== 'compose') return [];
  const { directory, files } = stack.layout;
  const cures: string[] = [];
  const started = foreign.flatMap(({ labels }) => labels['com.docker.compose.project.config_files']?.split(',') ?? []);
  const used = [...new Set(started)].filter((path) => path.startsWith('/')).map((path) => relative(workingDir, path));
  if (used.some((path) => !files.includes(join(directory, path))))
    cures.push(`it was started from ${used.join(', ')}: list them under \`files\` in stack.yaml`);
  const root = resolve(workingDir, relative(`/${directory}`, '/'));
  if (join(root, directory) !== workingDir || root === deps.hostFiles.overlay) return cures;
  const sides = await deps.hostFiles.getSides().catch(() => null);
  // The old checkout may be closed to this user, which must not hide the refusal.
  if (await (sides?.node ?? deps.hostFiles).stat(join(workingDir, '.env')).catch(() => null))
    cures.push(
      `to use its .env, ${sides ? `set \`nodes.${stack.node}.overlay\` to ${root}` : `run again with --overlay ${root}`}`,
    );
  return cures;
}
