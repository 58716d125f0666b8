// Says what a request leaves for people to do once it has run. Signers read this before they sign, and in the outcome.

import {
  getRecoverAftermath,
  getRequestTarget,
  listRequestTargets,
  type Move,
  type Request,
} from '../spec/kinds/request.ts';
import { getNodeName, getProjectName } from '../state/stack-id.ts';
import { MISMATCH_WARNING, ROLL_BACK_FIRST } from './partial-restore.ts';

const describeHold = (stack: string): string =>
  `${stack} is then held at the restored state until a commit changes it, or \`windlass resume ${stack}\` is run on the controller's host.`;

const SKIPS_FAILED =
  "With `replay: skip-failed`, a database is restored without the indexes, constraints and materialized views that cannot be built. `windlass requests ID` on the controller's host lists them.";

const SKIPS_HOOKS = [
  'With `hooks: skip`, no hook of a restored stack runs. A hook that loads a dump must then be run by hand with `windlass hooks run`, or the stack lacks that data.',
  'Declared databases and `backup.restore` jobs are still replayed, and the hooks of client stacks still run.',
];

const PARTIAL_HOOKS = {
  auto: 'Its restore hooks run, and on data of another version its one-shots and update hooks. Actions for the other parts are skipped, but doubtful ones run.',
  cautious:
    'Its restore hooks run, and on data of another version its one-shots and update hooks. Actions for the other parts are skipped, and so are doubtful ones.',
  run: 'Its restore hooks run. On data of another version, so do its one-shots and update hooks.',
  skip: 'Its hooks do not run. On data of another version, its one-shots run again.',
} as const;

/** Returns sentences, with commands and settings in backticks. */
export const describeAftermath = (request: Request): readonly string[] => [
  ...('replay' in request && request.replay === 'skip-failed' ? [SKIPS_FAILED] : []),
  ...describeStacks(request),
  ...(skipsAllHooks(request) ? SKIPS_HOOKS : []),
];

/** A partial restore describes its hooks by itself. */
const skipsAllHooks = (request: Request): boolean =>
  (request.kind === 'Recover' || (request.kind === 'Restore' && !request.only)) && request.hooks === 'skip';

function describeStacks(request: Request): readonly string[] {
  if (request.kind === 'Restore' && request.only)
    return [
      `${request.stack} keeps its deployed version, and is not held.`,
      MISMATCH_WARNING,
      PARTIAL_HOOKS[request.hooks ?? 'skip'],
      ROLL_BACK_FIRST,
    ];
  switch (request.kind) {
    case 'Purge':
      return [];
    case 'Upgrade':
      return [
        `${request.stack} is deployed as git declares it. Only a restore leads back to the old version.`,
        'If the database has logical subscriptions, they come back turned off, and the outcome says how to turn them on.',
      ];
    case 'Restore':
    case 'Recover':
      return listRequestTargets(request).map((stack, index) =>
        (request.kind === 'Recover' ? getRecoverAftermath(request, request.stacks[index]!) : request.then) ===
        'follow-git'
          ? `${stack} then follows git again, and is deployed if git differs.`
          : describeHold(stack),
      );
    case 'Clone':
      return [
        `${getRequestTarget(request)} then runs next to ${request.stack}. It is held until git declares it and \`windlass resume ${getRequestTarget(request)}\` is run on the controller's host.`,
      ];
    case 'Move':
      return describeMove(request);
  }
}

function describeMove(request: Move): readonly string[] {
  const { stack, archive, vars, ports, integrate, skipIntegration } = request;
  const target = getRequestTarget(request);
  const isRenamed = getProjectName(target) !== getProjectName(stack);
  const settings = [
    ...(isRenamed ? [`\`name: ${getProjectName(target)}\``] : []),
    ...(getNodeName(target) === getNodeName(stack) ? [] : [`\`node: ${getNodeName(target)}\``]),
  ];
  const differsFromGit = isRenamed || [archive, vars, ports, integrate, skipIntegration].some(Boolean);
  return [
    `The old copy is then held. Set ${settings.join(' and ')} in stack.yaml, or the new copy gets no changes from git.`,
    ...(differsFromGit ? [describeHold(target)] : []),
  ];
}
