// Decides how the off-site SFTP server is recognised: by the user's known hosts, or by a fingerprint that they accept.
import type { ArchiveStoreConfig } from '../../../core/archive/store-config.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { addKnownHosts, type Interview, KNOWN_HOSTS } from './interview.ts';

export const HOST_KEY = 'offsite-host-key';
const COPY = 'offsite-known-hosts';

type ServerIdentity = Pick<ArchiveStoreConfig, 'hostKey' | 'knownHostsFile'>;

/**
 * `known` is the store that the settings have at this address. Only a server without any known key is offered for
 * acceptance, because a key that has changed may be that of an impostor.
 */
export async function askHostKey(
  interview: Interview,
  url: string,
  known?: ArchiveStoreConfig,
): Promise<ServerIdentity> {
  const { host, answers, draft } = interview;
  const given = answers.flag(HOST_KEY);
  if (given !== undefined) {
    if (/^SHA256:[A-Za-z0-9+/]{43}=?$/.test(given)) return { hostKey: given };
    throw new UsageError(`--${HOST_KEY} takes a fingerprint such as SHA256:…, as ssh-keygen -l prints it`);
  }
  const isNamed = answers.hasAny(['known-hosts-file']);
  const pinned = draft.config.archives?.replicas?.find(
    (store) => store.hostKey && URL.parse(store.url ?? '')?.host === new URL(url).host,
  );
  if (pinned?.hostKey && !isNamed) return { hostKey: pinned.hostKey };
  const knownHosts = isNamed
    ? await answers.file('known-hosts-file', 'File with the host keys')
    : await readUsualHosts(interview);
  const fingerprint = known ? null : await host.scanUnknownHost(url, knownHosts);
  if (fingerprint === null) return { knownHostsFile: await addKnownHosts(interview, COPY, known !== undefined) };
  const finding = `${new URL(url).host} is not a known host, and presents the key ${fingerprint}`;
  const check = "with your provider's list, or with `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the server";
  if (await answers.agrees(`${finding}\nCompare it ${check}.\nAccept this key?`)) return { hostKey: fingerprint };
  throw new UsageError(`${finding}\n  help     compare it ${check}, then pass --${HOST_KEY} ${fingerprint}`);
}

/** The copy of an earlier run counts too, so that a new folder on the same server does not make that server unknown. */
async function readUsualHosts({ host, answers, draft }: Interview): Promise<string> {
  const paths = [answers.resolve(KNOWN_HOSTS), draft.locate(COPY)];
  return (await Promise.all(paths.map((path) => host.readFile(path)))).join('\n');
}
