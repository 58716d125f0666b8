// Asks for the off-site store and the recovery kit.
import { homedir } from 'node:os';
import { join } from 'node:path';
import { REPLICA_KEEP } from '../../../core/archive/retention.ts';
import type { ArchiveStoreConfig } from '../../../core/archive/store-config.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { readRecipients } from '../../recipients.ts';
import { NONE } from './answers.ts';
import { addKnownHosts, type Interview } from './interview.ts';

const REPLICA = 'offsite';
const CREDENTIALS = 'offsite-credentials-file';
const FORMS = 'https://HOST/BUCKET, s3://BUCKET, sftp://USER@HOST/PATH, /FOLDER or none';

export interface KitAnswer {
  readonly path: string;
  readonly recipients: readonly string[];
  /** Empty with recipients. */
  readonly passphrase: string;
}

export async function askOffsite(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const { text, config } = draft;
  const { replicas, kind = 'dir' } = config.archives ?? {};
  if ((replicas?.length || kind !== 'dir') && !answers.flag('offsite')) return;
  const address = await answers.text('offsite', `Off-site store: ${FORMS}`, NONE);
  if (address === NONE) return;
  const replica = { name: REPLICA, ...(await askStore(interview, address)) };
  // A replica that exists keeps its own retention and limit, also if it has none.
  const { keep: _keep, uploadLimit: _limit, ...existing } = replicas?.find(({ name }) => name === REPLICA) ?? {};
  const added = { ...replica, keep: REPLICA_KEEP };
  if (JSON.stringify(existing) !== JSON.stringify(replica)) draft.addNamed(['archives', 'replicas'], replicas, added);
  if (draft.text === text) return;
  await host.testReplica(draft, REPLICA);
  interview.pass('off-site', `${address} can be written`);
}

async function askStore(interview: Interview, address: string): Promise<ArchiveStoreConfig> {
  const { answers, draft } = interview;
  if (/^[/.~]/.test(address)) return { kind: 'dir', directory: answers.resolve(address) };
  const url = URL.parse(address);
  if (url?.protocol === 'sftp:') {
    const key = await answers.file(CREDENTIALS, 'File with the SSH key for the store, without a passphrase');
    const knownHostsFile = await addKnownHosts(interview, 'offsite-known-hosts');
    return { kind: 'sftp', url: address, sshKeyFile: draft.addFile('offsite-key', key), knownHostsFile, encrypt: true };
  }
  const isAws = url?.protocol === 's3:';
  const [bucket, ...prefix] = `${isAws ? url.host : ''}${url?.pathname}`.split('/').filter(Boolean);
  // The address is not quoted, because it may contain a password.
  if (!url || !/^(?:s3|https?):\/\/[^@?#]+$/.test(address) || !bucket)
    throw new UsageError(`--offsite takes ${FORMS}, without a password`);
  const region = await (isAws
    ? answers.text('offsite-region', 'Region of the bucket')
    : answers.text('offsite-region', 'Region, if the server needs one', ''));
  const credentials = answers.flag(CREDENTIALS)
    ? await answers.file(CREDENTIALS, 'File with the access key')
    : `AWS_ACCESS_KEY_ID=${await answers.text(CREDENTIALS, 'Access key ID')}\nAWS_SECRET_ACCESS_KEY=${await answers.secret(CREDENTIALS, 'Secret access key')}`;
  return {
    kind: 's3',
    ...(!isAws && { url: url.origin }),
    ...(region && { region }),
    bucket,
    ...(prefix.length > 0 && { prefix: prefix.join('/') }),
    credentialsFile: draft.addFile('offsite-key', credentials),
    encrypt: true,
  };
}

/** Returns null if no kit is to be written. */
export async function askKit(
  { host, answers, env, warn }: Interview,
  isCurrent: boolean,
  isDryRun: boolean,
): Promise<KitAnswer | null> {
  const { kitPath } = host.found;
  const named =
    answers.flag('kit') ??
    kitPath ??
    (await answers.text('kit', 'File for the recovery kit, or none', join(homedir(), 'windlass-kit.age')));
  if (named === NONE) return null;
  const path = answers.resolve(named);
  const recipients = readRecipients({ recipient: answers.list('recipient') });
  const hasFile = recipients.length === 0 && answers.flag('passphrase-file') !== undefined;
  if (isCurrent && path === kitPath) {
    if (hasFile || recipients.length > 0)
      warn(
        'the kit is up to date and keeps its earlier passphrase or key; to change that, run `windlass recovery-kit FILE`',
      );
    return null;
  }
  await host.testKit(path, recipients);
  if (recipients.length > 0 || isDryRun) return { path, recipients, passphrase: '' };
  const given = hasFile ? undefined : env['WINDLASS_KIT_PASSPHRASE'];
  const passphrase = given || (await answers.secret('passphrase-file', 'Passphrase for the recovery kit'));
  if (!given && passphrase !== (await answers.secret('passphrase-file', 'Repeat it')))
    throw new UsageError('the passphrases differ');
  return { path, recipients, passphrase };
}
