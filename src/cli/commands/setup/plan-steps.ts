// Turns the answers of `windlass setup` into the steps that it shows and then runs. Each is planned from what the host
// has, so a later run continues after a failure.

import { isDeepStrictEqual } from 'node:util';
import type { ControllerCondition, ServicePlan } from '../../../app/setup/setup-host.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import type { Variables } from '../../../core/self-backup/contents.ts';
import { ENVIRONMENT_FILE } from '../../../core/self-backup/variables.ts';
import { Draft } from '../../../core/setup/draft.ts';
import { type ApproverKey, isPolicyOf, readCommittedAnchor } from './ask-approver.ts';
import type { KitAnswer } from './ask-recovery.ts';
import type { Branch } from './ask-source.ts';
import { DECLINED_FILE } from './declined.ts';
import type { Interview } from './interview.ts';

const MAX_COMMITS_SHOWN = 10;

export interface Step {
  readonly lines: readonly string[];
  run(): Promise<void>;
}

export interface SetupPlan extends Interview {
  readonly branch: Branch | null;
  readonly keys: readonly ApproverKey[];
  readonly signingKey: string | undefined;
  readonly kit: KitAnswer | null;
  readonly service: ServicePlan | null;
  readonly controller: ControllerCondition;
  readonly changesSettings: boolean;
  readonly isConfirmed: boolean;
  /** Runs another command on the installation, and throws if that fails. */
  runCommand(argv: readonly string[], env?: Variables): Promise<void>;
}

export async function describeFiles(
  { host, draft }: Interview,
  variables: Variables,
  showsLines: boolean,
): Promise<readonly string[]> {
  const { text, movedFrom } = host.found;
  const lines = movedFrom === null ? [] : [`move ${movedFrom} to ${draft.path}, and leave a copy that ends in .moved`];
  if (text === undefined) lines.push(`create ${draft.path}`);
  else if (draft.text !== text)
    lines.push(`change ${draft.path}: ${listChangedKeys(new Draft(draft.path, text), draft).join(', ')}`);
  if (showsLines) lines.push(...listAddedLines(text ?? '', draft.text));
  for (const [path, content] of draft.files) {
    const before = await host.readFile(path);
    if (path === draft.locate(DECLINED_FILE) || before?.trim() === content.trim()) continue;
    lines.push(before === null ? `create ${path}` : `replace ${path}, and leave a copy that ends in .old`);
  }
  const names = Object.keys(variables).join(', ');
  if (names !== '') lines.push(`copy ${names} from this shell to ${draft.locate(ENVIRONMENT_FILE)}`);
  return lines;
}

function listChangedKeys(before: Draft, after: Draft): readonly string[] {
  const former = new Map(Object.entries(before.config));
  return Object.entries(after.config).flatMap(([key, value]) => (isDeepStrictEqual(value, former.get(key)) ? [] : key));
}

function listAddedLines(before: string, after: string): readonly string[] {
  const remaining = before.split('\n');
  // A URL that was already in the settings is hidden in the list of changed lines, because it may be a secret.
  const hideOldUrl = (url: string): string => (before.includes(url) ? '…' : url);
  return after.split('\n').flatMap((line) => {
    const index = remaining.indexOf(line);
    if (index >= 0) remaining.splice(index, 1);
    return index >= 0 || line === '' ? [] : `  + ${line.replace(/\w+:\/\/[^\s,}\]]+/g, hideOldUrl)}`;
  });
}

export const planSteps = (plan: SetupPlan): readonly Step[] =>
  [planPolicy, planPush, planFirstDeploy, planKit, planStart].flatMap((planStep) => planStep(plan) ?? []);

function planPolicy({ host, draft, clone, keys, branch }: SetupPlan): Step | null {
  if (keys.length === 0 || branch === null) return null;
  const names = [...new Set(keys.map(({ name }) => name))].join(', ');
  return {
    lines: [`commit a policy that lets ${names} approve restores, and add its anchor to the settings`],
    async run() {
      await host.commitPolicy(keys, branch.ref);
      const anchor = await readCommittedAnchor(clone);
      if (anchor === null || !isPolicyOf(anchor, keys))
        throw new Fault('SETUP_FAILED', 'the checkout has another policy than the one that was just committed');
      draft.add(['trust', 'anchor'], anchor);
      await host.write(draft);
    },
  };
}

function planPush({ host, draft, keys, branch }: SetupPlan): Step | null {
  if (!branch?.remote || (branch.position !== 'ahead' && keys.length === 0)) return null;
  const { ref, remote, unpushed = [] } = branch;
  const commits = unpushed.slice(0, MAX_COMMITS_SHOWN).map((commit) => `  ${oneLine(commit)}`);
  if (unpushed.length > commits.length) commits.push(`  and ${unpushed.length - commits.length} more`);
  return {
    lines: [`push ${ref.replace('refs/heads/', '')} to ${remote}`, ...commits],
    run: () => host.push(draft, remote, ref),
  };
}

/**
 * The first deploy runs as `windlass apply`, because the controller would take the running projects over without
 * showing its plan.
 */
function planFirstDeploy({ host, service, controller, isConfirmed, runCommand }: SetupPlan): Step | null {
  if (service === null || host.found.isUsed || controller.isRunning) return null;
  return {
    lines: [`show the plan of the first deploy, and apply it${isConfirmed ? '' : ' if you agree'}`],
    run: () => runCommand(['apply', ...(isConfirmed ? ['--yes'] : [])]),
  };
}

function planKit({ kit, runCommand }: SetupPlan): Step | null {
  if (kit === null) return null;
  const argv = ['recovery-kit', kit.path, ...kit.recipients.map((key) => `--recipient=${key}`)];
  return {
    lines: [`write the recovery kit ${kit.path}`],
    run: () => runCommand(argv, { WINDLASS_KIT_PASSPHRASE: kit.passphrase }),
  };
}

function planStart({ host, service, controller, changesSettings }: SetupPlan): Step | null {
  if (service === null) return null;
  const needsRestart = changesSettings || !controller.isCurrent || service.unit !== null;
  const lines = [
    ...(service.unit === null ? [] : [`install ${service.path}`]),
    ...(service.isEnabled ? [] : ['enable the service']),
    ...(needsRestart ? [`${service.isActive ? 'restart' : 'start'} the service`] : []),
  ];
  return lines.length === 0 ? null : { lines, run: () => host.startService(service, needsRestart) };
}
