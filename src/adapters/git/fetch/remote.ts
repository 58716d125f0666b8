// Runs git commands against the remote with its credentials. Git would send an Authorization header to any redirect target, so its own
// redirects are off when there is one, and this class follows those that stay within the origin.
import { hasWording } from '../../../core/wording.ts';
import type { Run, RunInput, RunOutput } from '../../process/run.ts';
import {
  buildFetchEnvironment,
  buildListRefsArguments,
  type Credentials,
  readNetworkEnvironment,
} from '../git-command.ts';
import { toFetchFault, toGitProcessFault } from '../git-fault.ts';
import { GIT_WORDINGS } from '../git-wordings.ts';
import type { SourceAddress } from '../source-address.ts';
import { parseRemoteRefs, type RemoteRefs } from '../tracked-ref.ts';

const MAX_REDIRECTS = 3;
const DISCOVERY_PATH = '/info/refs';

export interface RemoteOptions {
  readonly address: SourceAddress;
  readonly mirrorDir: string;
  readonly run: Run;
  readonly credentials: (() => Promise<Credentials>) | undefined;
  readonly network: Readonly<Record<string, string>> | undefined;
  /** A further check that each redirect must pass, even in a fetch without credentials. */
  readonly mayRedirectTo?: (url: string) => boolean;
}

type Limits = Pick<RunInput, 'deadlineMs' | 'signal' | 'onStart' | 'maxOutputBytes'>;
type BuildArguments = (address: SourceAddress) => readonly string[];

export class Remote {
  readonly #options: RemoteOptions;
  /** The last redirect target, used until a command fails there. */
  #address: SourceAddress;

  constructor(options: RemoteOptions) {
    this.#options = options;
    this.#address = options.address;
  }

  /** A configured password wins over one in the URL, because it can be rotated without a restart. */
  async readCredentials(): Promise<Credentials> {
    const { address, credentials } = this.#options;
    return { ...(address.kind === 'http' ? address.login : {}), ...(await credentials?.()) };
  }

  /** Lists the refs that match `patterns`. `source` is the source's name, for messages. */
  async listRefs(source: string, patterns: readonly string[], limits: Limits): Promise<RemoteRefs> {
    const list: BuildArguments = (address) => buildListRefsArguments(this.#options.mirrorDir, address, patterns);
    const { exitCode, stdout, stderr } = await this.run(list, limits).catch((error: unknown) => {
      throw toGitProcessFault(source, error);
    });
    if (exitCode !== 0) throw toFetchFault(source, stderr);
    return parseRemoteRefs(stdout);
  }

  async run(buildArguments: BuildArguments, input: Limits): Promise<RunOutput> {
    const { mirrorDir, mayRedirectTo, network = readNetworkEnvironment() } = this.#options;
    const until = performance.now() + input.deadlineMs;
    let credentials = await this.readCredentials();
    let address = this.#address;
    this.#address = this.#options.address;
    const runGit = (args: readonly string[], extraEnv: Record<string, string> = {}): Promise<RunOutput> =>
      this.#options.run({
        ...input,
        program: 'git',
        args: mayRedirectTo ? ['-c', 'http.followRedirects=false', ...args] : args,
        cwd: mirrorDir,
        env: { ...buildFetchEnvironment(mirrorDir, address, credentials, network), ...extraEnv },
        deadlineMs: Math.max(1, until - performance.now()),
      });
    for (let redirects = 0; ;) {
      const result = await runGit(buildArguments(address));
      if (result.exitCode === 0) this.#address = address;
      if (result.exitCode === 0 || address.kind !== 'http') return result;
      if (credentials.password === '' && toFetchFault('', result.stderr).code === 'GIT_AUTH') {
        // The name in `https://name@host` was not a token, but the repository may be public.
        credentials = {};
        continue;
      }
      if (!hasWording(GIT_WORDINGS.redirect, result.stderr) || ++redirects > MAX_REDIRECTS) return result;
      // Only git's trace shows the target. Asking git keeps the proxy and certificate settings the same as for the fetch.
      const trace = await runGit(buildListRefsArguments(mirrorDir, address, ['HEAD']), {
        GIT_TRACE_CURL: '1',
        GIT_TRACE_CURL_NO_DATA: '1',
      });
      const url = findSameOriginTarget(address.url, trace.stderr);
      if (url === null || mayRedirectTo?.(url) === false) return result;
      address = { ...address, url };
    }
  }
}

function findSameOriginTarget(url: string, trace: string): string | null {
  const location = /<= Recv header: location: *(\S+)/i.exec(trace)?.[1];
  const target = location === undefined ? null : URL.parse(location, url.replace(/\/+$/, '') + DISCOVERY_PATH);
  if (target?.origin !== new URL(url).origin) return null;
  if (!target.pathname.startsWith('/') || !target.pathname.endsWith(DISCOVERY_PATH)) return null;
  return target.origin + target.pathname.slice(0, -DISCOVERY_PATH.length);
}
