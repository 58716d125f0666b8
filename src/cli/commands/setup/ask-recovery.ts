// Asks for the off-site store and the recovery kit.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { REPLICA_KEEP } from '../../../core/archive/retention.ts';
import type { ArchiveStoreConfig } from '../../../core/archive/store-config.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { readRecipients } from '../../recipients.ts';
import { NONE } from './answers.ts';
import { askHostKey, HOST_KEY } from './ask-host-key.ts';
import { decline, wasDeclined } from './declined.ts';
import { hasChanged, type Interview } from './interview.ts';

const REPLICA = 'offsite';
const CREDENTIALS = 'offsite-credentials-file';
const FORMS = 'https://HOST/BUCKET, s3://BUCKET, sftp://USER@HOST/PATH, /FOLDER or none';

export interface KitAnswer {
  readonly path: string;
  readonly recipients: readonly string[];
  /** Empty if the kit is encrypted to `recipients`. */
  readonly passphrase: string;
}

export async function askOffsite(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const before = draft.copy();
  const { replicas, kind = 'dir' } = draft.config.archives ?? {};
  const present = replicas?.find(({ name }) => name === REPLICA);
  const presentAddress = present && formatAddress(present);
  const isNamed = answers.hasAny(['offsite', CREDENTIALS, HOST_KEY, 'offsite-region']);
  if (!isNamed && (replicas?.length || kind !== 'dir' || (await wasDeclined(interview, 'offsite')))) return;
  const address =
    answers.flag('offsite') ?? presentAddress ?? (await answers.text('offsite', `Off-site store: ${FORMS}`, NONE));
  if (address === NONE) return await decline(interview, 'offsite');
  const store = await askStore(interview, address, address === presentAddress ? present : undefined);
  const isSameStore = formatAddress(store) === presentAddress;
  // A replica that exists keeps its own retention and limit, also if it has none.
  const { keep, uploadLimit } = present ?? { keep: REPLICA_KEEP, uploadLimit: undefined };
  const replica = isSameStore
    ? {
        ...present,
        hostKey: undefined,
        knownHostsFile: undefined,
        ...store,
        ...(store.kind !== 'dir' && { encrypt: present?.encrypt }),
        name: REPLICA,
      }
    : { name: REPLICA, ...store, keep, uploadLimit };
  // The round trip through JSON drops the keys whose value is undefined.
  draft.putNamed(['archives', 'replicas'], replicas, JSON.parse(JSON.stringify(replica)) as { name: string });
  if (!(await hasChanged(interview, before))) return;
  await host.testReplica(draft, REPLICA).catch(rethrowWithRegionFlag);
  interview.pass('off-site', `${address} can be written`);
  if (present && !isSameStore)
    interview.warn(`the copies in ${presentAddress} stay there, and are no longer used or pruned`);
}

function rethrowWithRegionFlag(error: unknown): never {
  if (!(error instanceof Fault) || !error.data['region']) throw error;
  const cure = `name that region, as with --offsite-region ${error.data['region']}`;
  throw new Fault(error.code, error.message, { data: { cure }, cause: error });
}

/** The inverse of `askStore`. */
function formatAddress({ kind = 'dir', directory = '', url, bucket, prefix }: ArchiveStoreConfig): string {
  switch (kind) {
    case 'dir':
      return directory;
    case 's3':
      return [url ?? 's3:/', bucket, prefix].filter(Boolean).join('/');
    case 'sftp':
      return url ?? '';
  }
}

/** `known` is the store that the settings have at this address. */
async function askStore(
  interview: Interview,
  address: string,
  known?: ArchiveStoreConfig,
): Promise<ArchiveStoreConfig> {
  const { answers, draft } = interview;
  if (/^[/.~]/.test(address)) return { kind: 'dir', directory: answers.resolve(address) };
  const url = URL.parse(address);
  // A known store keeps its access key unless new credentials are passed. Passing --offsite again on a terminal also
  // replaces the key, which is then asked for.
  const keepsKey =
    known !== undefined && !answers.hasAny([CREDENTIALS]) && (!answers.canAsk || !answers.hasAny(['offsite']));
  if (keepsKey && known.kind === 'sftp' && answers.hasAny([HOST_KEY])) {
    const { knownHostsFile: _replaced, ...rest } = known;
    return { ...rest, ...(await askHostKey(interview, address, known)) };
  }
  if (keepsKey && !answers.hasAny(['offsite-region'])) return known;
  if (url?.protocol === 'sftp:') {
    const key = await answers.file(CREDENTIALS, 'File with the SSH key for the store, without a passphrase');
    const identity = await askHostKey(interview, address, known);
    return { kind: 'sftp', url: address, sshKeyFile: draft.addFile('offsite-key', key), ...identity, encrypt: true };
  }
  const isAws = url?.protocol === 's3:';
  const [bucket, ...prefix] = `${isAws ? url.host : ''}${url?.pathname}`.split('/').filter(Boolean);
  // The address is not quoted, because it may contain a password.
  if (!url || !/^(?:s3|https?):\/\/[^@?#]+$/.test(address) || !bucket)
    throw new UsageError(`--offsite takes ${FORMS}, without a password`);
  const region = await (isAws && !known?.region
    ? answers.text('offsite-region', 'Region of the bucket')
    : answers.usualText('offsite-region', 'Region, if the server needs one', known?.region ?? ''));
  if (keepsKey) return { ...known, region };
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
export async function askKit(interview: Interview, isCurrent: boolean, isDryRun: boolean): Promise<KitAnswer | null> {
  const { host, answers, env, warn } = interview;
  const { kitPath } = host.found;
  if (kitPath === null && !answers.hasAny(['passphrase-file', 'recipient']) && (await wasDeclined(interview, 'kit')))
    return null;
  const named = await answers.usualText(
    'kit',
    'File for the recovery kit, or none',
    kitPath ?? join(homedir(), 'windlass-kit.age'),
  );
  if (named === NONE) {
    if (kitPath === null) await decline(interview, 'kit');
    return null;
  }
  const path = answers.resolve(named);
  const given = readRecipients({ recipient: answers.list('recipient') });
  const hasFile = given.length === 0 && answers.flag('passphrase-file') !== undefined;
  if (isCurrent && path === kitPath) {
    if (hasFile || given.length > 0)
      warn(
        'the kit is up to date and keeps its earlier passphrase or key; to change that, run `windlass recovery-kit FILE`',
      );
    return null;
  }
  const fromShell = hasFile ? undefined : env['WINDLASS_KIT_PASSPHRASE'];
  const recipients = given.length > 0 || hasFile || fromShell ? given : host.found.kitRecipients;
  await host.testKit(path, recipients);
  if (recipients.length > 0 || isDryRun) return { path, recipients, passphrase: '' };
  if (fromShell) return { path, recipients, passphrase: fromShell };
  // Without a passphrase or a prompt, the existing kit is left as it is. An error would keep a script from using setup
  // to replace an expired token.
  if (!hasFile && !answers.canAsk && path === kitPath && answers.flag('kit') === undefined) {
    warn('the recovery kit is not renewed without its passphrase; pass --passphrase-file');
    return null;
  }
  const passphrase = await answers.secret('passphrase-file', 'Passphrase for the recovery kit');
  // A passphrase that opens the last kit has no typing error.
  const isChecked = hasFile || (await host.opensKit(passphrase));
  const again = kitPath === null ? 'Repeat it' : 'Repeat it, because no earlier kit here confirms it';
  if (!isChecked && passphrase !== (await answers.secret('passphrase-file', again)))
    throw new UsageError('the passphrases differ');
  return { path, recipients, passphrase };
}
