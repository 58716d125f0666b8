// Maps git's error output to Faults. The first matching pattern wins.
import { Fault, type FaultCode, getErrorMessage } from '../../core/fault.ts';
import { ProcessError } from '../process/run.ts';

interface ErrorRule {
  readonly pattern: RegExp;
  readonly code: FaultCode;
  readonly summary: string;
  /** What was not accepted, if other credentials or host keys could help. */
  readonly refused?: 'login' | 'host key' | 'repository';
}

const REDIRECT = /(returned error: |HTTP )30[12378]\b/i;

const ERROR_RULES: readonly ErrorRule[] = [
  {
    pattern: /couldn't find remote ref|no such ref was fetched|Remote branch .* not found/i,
    code: 'GIT_REF_MISSING',
    summary: 'the source has no such branch',
  },
  {
    pattern: /mismatched algorithms|unsupported object format|unknown object format|object format mismatch/i,
    code: 'GIT_REFUSED',
    summary: 'the source is a SHA-256 repository; Windlass reads SHA-1 repositories',
  },
  {
    pattern: /shallow update not allowed|shallow root/i,
    code: 'GIT_REFUSED',
    summary: 'the source is a shallow clone; run `git fetch --unshallow` in it',
  },
  {
    pattern:
      /No space left on device|Disk quota exceeded|unable to write (sha1|loose object|file)|Read-only file system/i,
    code: 'FILES_FAILED',
    summary: 'cannot write to the mirror',
  },
  {
    pattern: /over limit|out of memory|exceeds maximum allowed size|object too large/i,
    code: 'GIT_TOO_LARGE',
    summary: 'the source contains an object that is too large to fetch',
  },
  {
    pattern: /Host key verification failed|REMOTE HOST IDENTIFICATION HAS CHANGED|No .* host key is known/i,
    code: 'GIT_AUTH',
    refused: 'host key',
    summary:
      "the SSH host key is unknown or has changed; verify the output of `ssh-keyscan HOST`, save it as a known hosts file, and set the source's `knownHostsFile` in windlass.yaml to that file (~/.ssh is not read)",
  },
  {
    pattern:
      /Authentication failed|could not read (Username|Password)|invalid credentials|Permission denied \(|HTTP Basic: Access denied|(returned error: |HTTP )(401|403)\b|terminal prompts disabled|Permission to .* denied/i,
    code: 'GIT_AUTH',
    refused: 'login',
    summary: 'authentication failed',
  },
  {
    // Forges answer like this for a private repository too, so as not to reveal that it exists.
    pattern: /repository (?:'.*' )?not found|project you were looking for could not be found|Cannot find repository/i,
    code: 'GIT_UNREACHABLE',
    refused: 'repository',
    summary: 'the repository does not exist, or is private and needs other credentials',
  },
  {
    pattern: /dubious ownership/i,
    code: 'GIT_AUTH',
    summary: 'the source folder is owned by another user',
  },
  {
    pattern: REDIRECT,
    code: 'GIT_REFUSED',
    summary: 'the source redirects to another address, and credentials are not forwarded; update the source URL',
  },
  {
    pattern: /fsck error|error in object|badTree|hasDotgit|treeNotSorted|duplicateEntries|malformed|broken at object/i,
    code: 'GIT_REFUSED',
    summary: 'the source contains a malformed object',
  },
  {
    pattern:
      /did not send all necessary objects|corruption on the remote side|unresolved deltas|missing blob|missing tree|bad object|unable to read tree|early EOF in|not our ref/i,
    code: 'GIT_OBJECT_MISSING',
    summary: 'the source did not send all objects of the commit',
  },
];

export function isRedirect(stderr: string): boolean {
  return REDIRECT.test(stderr);
}

/** Detects a lock that another process holds briefly, so the fetch can be retried. */
export function isLockContention(stderr: string): boolean {
  return /\.lock': File exists|cannot lock ref|Unable to create .*\.lock/i.test(stderr);
}

/** Detects a fetch from a shallow repository, which exits with 0 without updating the ref. */
export function isShallowRejection(stderr: string): boolean {
  return /shallow roots are not allowed/i.test(stderr);
}

/**
 * Returns the ID of a commit or tag with a header error that fsck cannot be configured to ignore. Such an object in
 * history must not block the fetch; the parsers reject it if it is ever used.
 */
export function findMalformedHeaderOid(stderr: string): string | null {
  return /\bobject ([0-9a-f]{40}): (?:nulInHeader|unterminatedHeader)\b/i.exec(stderr)?.[1] ?? null;
}

/** `stderr` is redacted already. */
export function toFetchFault(source: string, stderr: string): Fault {
  const gitMessage = summarise(stderr);
  const rule = ERROR_RULES.find(({ pattern }) => pattern.test(stderr));
  const code = rule?.code ?? 'GIT_UNREACHABLE';
  const summary = rule?.summary ?? 'cannot fetch the source';
  return new Fault(code, `${source}: ${summary}${gitMessage === '' ? '' : ` (git: ${gitMessage})`}`, {
    data: { source, said: gitMessage, ...(rule?.refused && { refused: rule.refused }) },
  });
}

export function toGitProcessFault(source: string, error: unknown): Fault {
  if (error instanceof Fault) return error;
  if (!(error instanceof ProcessError)) {
    return new Fault('GIT_UNREACHABLE', `${source}: ${getErrorMessage(error)}`, { cause: error });
  }
  const data = { source, said: summarise(error.stderr) };
  switch (error.kind) {
    case 'cancelled':
      return new Fault('CANCELLED', `${source}: the fetch was cancelled`, { data, cause: error });
    case 'deadline':
      return new Fault(
        'GIT_UNREACHABLE',
        `${source}: the source did not respond within ${Math.round(error.durationMs / 1000)} s`,
        { data, cause: error },
      );
    case 'missing':
      return new Fault('GIT_UNREACHABLE', `${source}: the git client is not installed`, { data, cause: error });
    default:
      return new Fault('GIT_UNREACHABLE', `${source}: ${error.message}`, { data, cause: error });
  }
}

/** Git appends these lines to every remote failure. */
const BOILERPLATE = /^(hint:|and the repository exists\.|Please make sure you have|fatal: Could not read from remote)/;
const MAX_LINES = 6;
const MAX_LENGTH = 600;

/** Returns the last lines of stderr, without git's boilerplate unless there is nothing else. */
function summarise(stderr: string): string {
  const lines = stderr
    .split('\n')
    .map((line) => line.replace(/[\x00-\x1f\x7f-\x9f]/g, ' ').trim())
    .filter((line) => line !== '');
  const relevant = lines.filter((line) => !BOILERPLATE.test(line));
  const text = (relevant.length > 0 ? relevant : lines).slice(-MAX_LINES).join('; ');
  return text.length > MAX_LENGTH ? `${text.slice(0, MAX_LENGTH)}…` : text;
}
