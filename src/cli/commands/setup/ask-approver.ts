// Asks who approves restores. Anyone who can push can commit a policy, so the anchor of one that is already in the
// repository is taken only if the user's keys or digest identify it.
import type { Clone } from '../../../app/clone/clone-service.ts';
import { ANCHOR_PATH, type AnchorHint, readAnchorHint } from '../../../core/trust/anchor-hint.ts';
import { hashFileBytes } from '../../../core/trust/policy/policy-file.ts';
import {
  generateStarterPolicy,
  type PublicKey,
  parsePublicKeyFile,
} from '../../../core/trust/policy/starter-policy.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { ADMIN_NAME, chooseThreshold } from '../trust/init.ts';
import { NONE } from './answers.ts';
import type { Branch } from './ask-source.ts';
import { decline, wasDeclined } from './declined.ts';
import type { Interview } from './interview.ts';

export interface ApproverKey {
  readonly name: string;
  readonly text: string;
  readonly key: PublicKey;
  /** The key as git's `user.signingkey` would name it. */
  readonly signingKey: string;
}

interface Approvers {
  /** The keys for which a first policy has to be committed. */
  readonly keys: readonly ApproverKey[];
  /** The key with which requests are to be signed in this checkout. */
  readonly signingKey?: string | undefined;
}

const NOBODY: Approvers = { keys: [] };
const QUESTION = 'Your public SSH key, to approve restores: its text, its file such as ~/.ssh/id_ed25519.pub, or none';

export async function askApprover(interview: Interview, branch: Branch | null): Promise<Approvers> {
  const { host, answers, draft, clone } = interview;
  const anchor = draft.config.trust?.anchor;
  const existing = anchor ?? (await readCommittedAnchor(clone));
  let inputs = answers.list('approver');
  if (inputs.length === 0 && !existing) {
    if (await wasDeclined(interview, 'approver')) return NOBODY;
    const key = (await answers.text('approver', QUESTION, NONE)).trim();
    const isNamed = key.includes('=') && ADMIN_NAME.test(key.slice(0, key.indexOf('=')));
    inputs = [key === NONE || isNamed ? key : `${ADMIN_NAME.test(host.ownerName) ? host.ownerName : 'admin'}=${key}`];
  }
  if (inputs.join() === NONE) {
    await decline(interview, 'approver');
    return NOBODY;
  }
  const keys = await Promise.all(inputs.map((input) => readKey(interview, input)));
  const signingKey = keys[0]?.signingKey;
  if (!existing) {
    if (branch === null || branch.position === 'behind')
      throw new UsageError('cannot commit a policy here\n  help     check out the deployed branch, and run `git pull`');
    return { keys, signingKey };
  }
  if (!anchor && keys.length === 0 && (await wasDeclined(interview, 'policy'))) return NOBODY;
  const message = 'The repository has a policy. To trust it, enter the `policy` digest that its author got';
  const digest = anchor || keys.length > 0 ? answers.flag('policy') : await answers.text('policy', message, NONE);
  if (digest === NONE) {
    await decline(interview, 'policy');
    return NOBODY;
  }
  if ((keys.length > 0 && !isPolicyOf(existing, keys)) || (digest ?? existing.policy) !== existing.policy)
    throw new UsageError(
      anchor
        ? `${draft.path} has the anchor of another policy, and setup replaces none\n  help     omit the flag; to change the approvers, run \`windlass trust policy new\``
        : `the repository already has another policy\n  help     to trust it, pass only --policy, with the digest that \`windlass trust init\` printed for its author`,
    );
  draft.add(['trust', 'anchor'], existing);
  return { keys: [], signingKey };
}

async function readKey({ answers }: Interview, input: string): Promise<ApproverKey> {
  const [, name = '', source = ''] = /^([^=]*)=(.+)$/.exec(input) ?? [];
  if (!ADMIN_NAME.test(name))
    throw new UsageError('--approver takes NAME=KEY-FILE, with a lower-case name such as anna');
  const isPasted = /^(?:ssh|ecdsa|sk)-\S+ \S/.test(source);
  const text = isPasted ? source : await answers.read(source);
  const parsed = parsePublicKeyFile(text);
  if ('error' in parsed) throw new UsageError(`the key of ${name} is not usable: ${parsed.error}`);
  return { name, text, key: parsed.key, signingKey: isPasted ? `key::${source}` : answers.resolve(source) };
}

export async function readCommittedAnchor(clone: Clone | null): Promise<AnchorHint | null> {
  const commit = (await clone?.head())?.commit;
  const file = commit && (await clone?.file(commit, ANCHOR_PATH));
  if (!file) return null;
  const parsed = readAnchorHint(file.bytes);
  if ('error' in parsed) throw new UsageError(`${ANCHOR_PATH} is invalid: ${parsed.error}`);
  return parsed.hint;
}

/** Whether the anchor identifies exactly the policy that `trust init` writes for these keys. */
export function isPolicyOf({ fleet, policy }: AnchorHint, keys: readonly ApproverKey[]): boolean {
  const admins = [...Map.groupBy(keys, ({ name }) => name)].map(([name, own]) => ({
    name,
    keys: own.map(({ key }) => key),
  }));
  const text = generateStarterPolicy({ fleet, admins, threshold: chooseThreshold(admins.length) });
  return hashFileBytes(Buffer.from(text)) === policy;
}
