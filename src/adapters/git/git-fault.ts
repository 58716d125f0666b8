// Maps git's error output to Faults. The first matching rule wins, and without one the output is shown as it came.

import { Fault, type FaultCode, getErrorMessage } from '../../core/fault.ts';
import { hasWording, type Wording } from '../../core/wording.ts';
import { ProcessError } from '../process/run.ts';
import { SSH_WORDINGS } from '../process/ssh-wordings.ts';
import { GIT_WORDINGS } from './git-wordings.ts';

interface ErrorRule {
  readonly wordings: readonly Wording[];
  readonly code: FaultCode;
  readonly summary: string;
  /** What was not accepted, if other credentials, another host key or another address could help. */
  readonly refused?: 'login' | 'host key' | 'repository' | 'connection';
}

const ERROR_RULES: readonly ErrorRule[] = [
  {
    wordings: GIT_WORDINGS.noRemoteRef,
    code: 'GIT_REF_MISSING',
    summary: 'the source has no such branch',
  },
  {
    wordings: GIT_WORDINGS.otherHash,
    code: 'GIT_REFUSED',
    summary: 'the source is a SHA-256 repository; Windlass reads SHA-1 repositories',
  },
  {
    wordings: [...GIT_WORDINGS.shallowUpdate, ...GIT_WORDINGS.shallowRoots],
    code: 'GIT_REFUSED',
    summary: 'the source is a shallow clone; run `git fetch --unshallow` in it',
  },
  {
    wordings: GIT_WORDINGS.cannotWrite,
    code: 'FILES_FAILED',
    summary: 'cannot write to the mirror',
  },
  {
    wordings: GIT_WORDINGS.tooLarge,
    code: 'GIT_TOO_LARGE',
    summary: 'the source contains an object that is too large to fetch',
  },
  {
    wordings: [...SSH_WORDINGS.hostKeyChanged, ...SSH_WORDINGS.hostKeyRefused],
    code: 'GIT_AUTH',
    refused: 'host key',
    summary:
      "the SSH host key is unknown or has changed; verify the output of `ssh-keyscan HOST`, save it as a known hosts file, and set the source's `knownHostsFile` in windlass.yaml to that file (~/.ssh is not read)",
  },
  {
    wordings: [...GIT_WORDINGS.noLogin, ...GIT_WORDINGS.loginRefused, ...SSH_WORDINGS.keyRefused],
    code: 'GIT_AUTH',
    refused: 'login',
    summary: 'authentication failed',
  },
  {
    wordings: GIT_WORDINGS.noRepository,
    code: 'GIT_UNREACHABLE',
    refused: 'repository',
    summary: 'the repository does not exist, or is private and needs other credentials',
  },
  {
    wordings: GIT_WORDINGS.otherOwner,
    code: 'GIT_AUTH',
    summary: 'the source folder is owned by another user',
  },
  {
    wordings: GIT_WORDINGS.redirect,
    code: 'GIT_REFUSED',
    summary: 'the source redirects to another address, and credentials are not forwarded; update the source URL',
  },
  {
    wordings: GIT_WORDINGS.malformedObject,
    code: 'GIT_REFUSED',
    summary: 'the source contains a malformed object',
  },
  {
    wordings: GIT_WORDINGS.objectsMissing,
    code: 'GIT_OBJECT_MISSING',
    summary: 'the source did not send all objects of the commit',
  },
  {
    wordings: [...GIT_WORDINGS.unreachable, ...SSH_WORDINGS.unreachable],
    code: 'GIT_UNREACHABLE',
    refused: 'connection',
    summary: 'cannot reach the source; check its address and the network',
  },
];

/** `stderr` is redacted already. */
export function toFetchFault(source: string, stderr: string): Fault {
  const gitMessage = summarise(stderr);
  const rule = ERROR_RULES.find(({ wordings }) => hasWording(wordings, stderr));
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
