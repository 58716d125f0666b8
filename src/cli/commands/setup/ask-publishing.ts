// Offers what the controller can write back to the git server: comments on pull requests, and the status document.
import { Fault } from '../../../core/fault.ts';
import { FORGE_KINDS } from '../../../core/forge/address.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { NONE } from './answers.ts';
import { decline, wasDeclined } from './declined.ts';
import { hasChanged, type Interview } from './interview.ts';

const STATUS_CREDENTIAL = 'status-credential-file';

/**
 * Whether to set up or change a setting of the source. The first of `flags` may be `none`, and any other use of them
 * means yes. Without a flag, only a person is asked, and only about a repository on a server.
 */
async function wants(
  interview: Interview,
  setting: 'forge' | 'status',
  flags: readonly [string, ...string[]],
  question: string,
): Promise<boolean> {
  const { host, answers, draft } = interview;
  const source = draft.config.sources![0]!;
  const [flag] = flags;
  const isSet = source[setting] !== undefined;
  if (answers.flag(flag) === NONE) {
    if (isSet) throw new UsageError(`to turn that off, remove \`sources[0].${setting}\` from ${draft.path}`);
  } else {
    if (answers.hasAny(flags)) return true;
    const isOnServer = ['http', 'ssh'].includes(host.parseSource(source.url).kind);
    if (isSet || !isOnServer || (await wasDeclined(interview, flag))) return false;
    if (await answers.agrees(question)) return true;
  }
  await decline(interview, flag);
  return false;
}

export async function askForge(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const question = 'Comment on each pull request with its plan and outcome? That needs a token that may write.';
  if (!(await wants(interview, 'forge', ['forge', 'forge-token-file', 'forge-url'], question))) return;
  const before = draft.copy();
  const present = draft.config.sources![0]!.forge;
  const url = await answers.usualText('forge-url', "The forge's web address, if the remote does not imply it", '');
  if (url) draft.replace(['sources', 0, 'forge', 'url'], url);
  const kind =
    (!answers.hasAny(['forge']) && (present?.kind ?? (await host.detectForge(draft)))) ||
    (await answers.choice('forge', 'What kind of forge is that?', FORGE_KINDS));
  if (kind === NONE)
    throw new UsageError('cannot tell what kind of forge has the repository\n  help     pass --forge or --forge-url');
  draft.replace(['sources', 0, 'forge', 'kind'], kind);
  // The stored token is never sent to another address.
  if (present === undefined || (url && url !== present.url) || answers.hasAny(['forge-token-file'])) {
    const token = await answers.secret('forge-token-file', 'Token that may write comments and commit statuses');
    draft.replace(['sources', 0, 'forge', 'tokenFile'], draft.addFile('forge-token', token));
  }
  if (!(await hasChanged(interview, before))) return;
  await host.testForge(draft);
  interview.pass('comments', `the token can read the pull requests on ${kind}`);
}

export async function askStatus(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const question =
    'Publish the status in the repository? Everyone who can read it then sees the stacks, archives and requests.';
  if (!(await wants(interview, 'status', ['publish-status', STATUS_CREDENTIAL], question))) return;
  if (answers.hasAny(['publish-status'])) await answers.choice('publish-status', question, ['yes']);
  const before = draft.copy();
  if (draft.config.sources![0]!.status === undefined) draft.add(['sources', 0, 'status'], {});
  const isGiven = answers.hasAny([STATUS_CREDENTIAL]);
  if (isGiven) await addStatusCredential(interview);
  if (!(await hasChanged(interview, before))) return;
  await host.testStatus(draft).catch(async (error: unknown) => {
    if (isGiven || !(error instanceof Fault) || error.code === 'CANCELLED') throw error;
    interview.warn(`the source's own credential cannot publish the status: ${error.message}`);
    await addStatusCredential(interview);
    await host.testStatus(draft);
  });
  interview.pass('status', 'a trial push was accepted');
}

async function addStatusCredential({ host, answers, draft }: Interview): Promise<void> {
  const { url, username, status } = draft.config.sources![0]!;
  const { kind } = host.parseSource(url);
  if (kind === 'ssh') {
    const key = await answers.file(STATUS_CREDENTIAL, 'File with an SSH key that may push, without a passphrase');
    return draft.replace(['sources', 0, 'status', 'sshKeyFile'], draft.addFile('status-key', key));
  }
  if (kind !== 'http') throw new UsageError(`only an HTTP or SSH source takes a credential, and ${url} is neither`);
  const token = await answers.secret(STATUS_CREDENTIAL, 'Token that may push to the repository');
  draft.replace(['sources', 0, 'status', 'passwordFile'], draft.addFile('status-token', token));
  if (username && !status?.username) draft.replace(['sources', 0, 'status', 'username'], username);
}
