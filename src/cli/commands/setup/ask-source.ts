// Takes the repository, the overlay and the state from where `windlass setup` runs, and asks for git's credentials.
import { resolve } from 'node:path';
import type { CheckoutPosition } from '../../../app/setup/setup-host.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { NONE } from './answers.ts';
import { addKnownHosts, type Interview } from './interview.ts';

/** The deployed branch, which the checkout has checked out. */
export interface Branch extends CheckoutPosition {
  readonly ref: string;
  /** Where to push. Null if the controller reads the checkout itself. */
  readonly remote: string | null;
}

/** A user name in a URL without a password is taken for a token if it has at least this length. */
const MIN_TOKEN_LENGTH = 16;

const addCure = ({ code, message, data }: Fault, cure: string): Fault =>
  new Fault(code, `${message}; ${cure}`, { data });

export async function addPlaces({ host: { found }, answers, clone, env, draft }: Interview): Promise<void> {
  const { config } = draft;
  const addPath = (key: 'state' | 'overlay', path: string): void => {
    if (config[key] === undefined || resolve(found.workDir, config[key]) !== path) draft.add([key], path);
  };
  // The state directory is written to the settings unless it is root's default, because a user's systemd service may
  // have another default than their shell.
  if (found.stateDir !== '/var/lib/windlass' || config.state !== undefined) addPath('state', found.stateDir);
  const named = answers.flag('overlay') ?? env['WINDLASS_OVERLAY'];
  // The checkout becomes the overlay only in a new installation. Adding an overlay later would move the relative mounts
  // of the stacks that were deployed without one.
  const implied = found.isUsed || config.sources ? found.overlay : clone?.folder;
  if (named) addPath('overlay', named === NONE ? NONE : resolve(named));
  else if (implied && (config.overlay ?? config.nodes?.['local']?.overlay) === undefined) addPath('overlay', implied);
  const [engine, settle] = [answers.flag('host'), answers.flag('settle')];
  if (engine) draft.add(['nodes', 'local', 'host'], engine);
  if (settle) draft.add(['reconcile', 'settle'], /^\d+$/.test(settle) ? `${settle}s` : settle);
  if (config.images?.removePulled === undefined) draft.add(['images', 'removePulled'], true);
}

/** Returns null unless the deployed branch is checked out here. */
export async function askSource(interview: Interview): Promise<Branch | null> {
  const { host, answers, clone, env, draft } = interview;
  const [declared] = draft.config.sources ?? [];
  const [head, remote] = [await clone?.head(), await clone?.remote(answers.flag('remote'))];
  const named = answers.flag('source') ?? (env['WINDLASS_SOURCE'] || undefined);
  const url = named ?? declared?.url ?? remote?.url;
  if (url === undefined)
    throw new UsageError(
      `${clone ? 'this checkout has no remote' : 'this is not a git checkout'}\n  help     run this in a checkout of your repository, or name that with --source`,
    );
  const source = host.parseSource(url);
  const isNew = url !== declared?.url;
  if (isNew) draft.add(['sources', 0, 'url'], source.url);
  const ref = answers.flag('ref') ?? (declared ? declared.ref : head?.branch?.replace('refs/heads/', ''));
  if (ref !== undefined) draft.add(['sources', 0, 'ref'], ref);
  else if (head && !declared) throw new UsageError('no branch is checked out\n  help     switch to one, or pass --ref');

  const deployed = ref ?? draft.config.trust?.anchor?.ref ?? 'main';
  const branch = head?.branch && [deployed, `refs/heads/${deployed}`].includes(head.branch) ? head.branch : null;
  if (branch) await requireCommittedFleet(interview, head?.commit ?? null);
  if (source.kind === 'http') await addLogin(interview, isNew ? source.login : undefined);
  const hasNewKey = source.kind === 'ssh' && (declared === undefined || answers.flag('git-key-file') !== undefined);
  if (hasNewKey) await addSshKey(interview);
  // Together with --offsite, --known-hosts-file may be meant for the off-site store alone, and not for the git server.
  const hasNewHostKey = answers.hasAny(['known-hosts-file']) && !answers.hasAny(['offsite']);
  if (source.kind === 'ssh' && (hasNewKey || hasNewHostKey)) await addHostKey(interview);
  const test = () => host.testSource(draft, branch && (head?.commit ?? null));
  const compared = await test().catch(async (error: unknown) => {
    if (!(error instanceof Fault)) throw error;
    if (source.kind === 'ssh' && error.data['refused'] === 'connection') {
      const where = declared ? `as \`sources[0].url\` in ${draft.path}` : 'with --source ssh://USER@HOST:PORT/PATH';
      const cure = `Windlass does not read ~/.ssh/config, so if that gives this host an alias or a port, name the real address ${where}`;
      // Asking for another key cannot help.
      answers.giveUp();
      throw addCure(error, cure);
    }
    const isHidden = error.data['refused'] === 'repository';
    if (error.code !== 'GIT_AUTH' && !isHidden) throw error;
    if (isHidden && !answers.canAsk) {
      const credential =
        source.kind === 'ssh'
          ? 'key that may read it with --git-key-file'
          : 'token that may read it with --git-token-file';
      throw addCure(error, `if the address is right, pass a ${credential}`);
    }
    const { passwordFile, username: knownName = '' } = draft.config.sources?.[0] ?? {};
    const hasCredential = source.kind === 'ssh' || passwordFile !== undefined;
    const isGiven = hasNewKey || (source.kind === 'http' && answers.flag('git-token-file') !== undefined);
    if (isGiven || !['http', 'ssh'].includes(source.kind) || (hasCredential && !answers.canAsk)) throw error;
    if (hasCredential || isHidden) interview.warn(oneLine(error.message));
    if (source.kind === 'http') {
      await addToken(interview);
      const username = await answers.usualText('git-user', 'Its user name, if the server needs one', knownName);
      if (username) draft.replace(['sources', 0, 'username'], username);
    } else if (error.data['refused'] === 'host key') await addHostKey(interview, false);
    else await addSshKey(interview);
    return await test();
  });
  if (compared.position === 'diverged')
    throw new UsageError(
      `this checkout and ${source.url} have different commits\n  help     run \`git pull --no-rebase\` first`,
    );
  interview.pass('source', `${source.url} can be read`);
  const isOfRemote = remote && (declared ? !named : remote.url === url);
  const target = source.url === clone?.folder ? null : isOfRemote ? remote.name : source.url;
  return branch ? { ...compared, ref: branch, remote: target } : null;
}

/**
 * Refuses a checkout whose fleet.yaml is not committed. Without it, the controller would also deploy the projects that
 * `windlass init` has left out.
 */
async function requireCommittedFleet({ clone, host }: Interview, commit: string | null): Promise<void> {
  if (commit === null) throw new UsageError('this checkout has no commit\n  help     run `windlass init`, and commit');
  if ((await host.readFile(`${clone?.folder}/fleet.yaml`)) !== null && !(await clone?.file(commit, 'fleet.yaml')))
    throw new UsageError('fleet.yaml is not committed\n  help     commit the files that `windlass init` wrote');
}

async function addToken({ answers, draft }: Interview, given?: string): Promise<void> {
  const token = given ?? (await answers.secret('git-token-file', 'Token that may read the repository'));
  draft.replace(['sources', 0, 'passwordFile'], draft.addFile('git-token', token));
}

/** The login in a remote's URL moves to a file. */
async function addLogin(interview: Interview, { username = '', password = '' } = {}): Promise<void> {
  const { answers, draft } = interview;
  const isTokenName = ['', 'x-oauth-basic'].includes(password) && username.length >= MIN_TOKEN_LENGTH;
  const name = answers.flag('git-user') ?? (isTokenName ? '' : username);
  if (name) draft.replace(['sources', 0, 'username'], name);
  if (answers.flag('git-token-file')) await addToken(interview);
  else if (isTokenName || password) await addToken(interview, isTokenName ? username : password);
}

/**
 * Asks for a key file, because the service has no SSH agent, and a recovery kit saves only a key that the settings
 * name.
 */
async function addSshKey({ answers, draft }: Interview): Promise<void> {
  const key = await answers.file(
    'git-key-file',
    'File with an SSH key that may read the repository, without a passphrase',
  );
  draft.replace(['sources', 0, 'sshKeyFile'], draft.addFile('git-key', key));
}

/** Without `keepsKnown`, the host keys that the settings name are replaced with those that the user has now. */
async function addHostKey(interview: Interview, keepsKnown = true): Promise<void> {
  const { answers, draft } = interview;
  if (keepsKnown && draft.config.sources?.[0]?.knownHostsFile && !answers.flag('known-hosts-file')) return;
  draft.replace(['sources', 0, 'knownHostsFile'], await addKnownHosts(interview, 'git-known-hosts', keepsKnown));
}
