// `windlass trust verify`: reads the trusted keys and prints one signature verdict per commit or tag.
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { setImmediate } from 'node:timers/promises';
import { getErrorMessage } from '../../../core/fault.ts';
import type { RevVerification } from '../../../core/trust/signature/verify-revs.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';

const MAX_KEY_FILE_BYTES = 64 * 1024 * 1024;

export const verify: Command = {
  path: ['trust', 'verify'],
  summary: 'verify the signatures of commits and tags',
  details: 'Works offline, in any git repository.',
  usage: 'REV...',
  example: 'windlass trust verify --git-dir .git --allowed-signers allowed_signers --revoked revoked HEAD v1.2.0',
  flags: {
    'git-dir': {
      type: 'string',
      value: 'DIR',
      help: 'a bare repository, .git directory or work tree; default: the current directory',
    },
    'allowed-signers': { type: 'string', value: 'FILE', help: 'trusted SSH keys, in the format of ssh-keygen(1)' },
    keyring: { type: 'string', value: 'FILE', help: 'OpenPGP public keys, armored or binary' },
    revoked: {
      type: 'string',
      value: 'FILE',
      help: 'revoked keys and fingerprints, or a KRL; if unreadable, every signature is refused',
    },
    at: {
      type: 'string',
      value: 'TIME',
      help: 'verify as of this time: 2026-01-31T12:00:00Z or Unix seconds; default: now',
    },
    strict: { type: 'boolean', help: 'apply the rules for signed statements: a single parent and the exact format' },
    json: { type: 'boolean', help: 'print one JSON object per line; same as -o json' },
  },
  arity: [1, Number.MAX_SAFE_INTEGER],
  async run({ io, flags, args, json, rawObjects, stop }) {
    if (!rawObjects) throw new Error('trust verify needs a git object reader');
    const time = parseTime(textFlag(flags, 'at'));
    const { formatRevVerification, verifyRevs } = await import('../../../core/trust/signature/verify-revs.ts');
    const { SIGNATURE_REASONS } = await import('../../../core/trust/signature/signature-reasons.ts');
    const signersFile = textFlag(flags, 'allowed-signers');
    const keyringFile = textFlag(flags, 'keyring');
    const revokedFile = textFlag(flags, 'revoked');
    const signers = await readKeyFile('allowed-signers', signersFile);
    const keyring = await readKeyFile('keyring', keyringFile);
    let allValid = true;
    const results = verifyRevs({
      gitDir: textFlag(flags, 'git-dir') ?? '.',
      revs: args,
      at: time,
      strict: flags['strict'] === true,
      allowedSigners: signers?.toString('utf8'),
      keyring,
      revoked: await readRevoked(io, revokedFile),
      offsetMinutes: getLocalOffset,
      names: {
        allowedSigners: signersFile ?? '',
        keyring: keyringFile ?? '',
        revoked: revokedFile ?? '',
      },
      readObject: await rawObjects(),
      onRoots: ({ problems }) => {
        for (const { place, message } of problems)
          io.log(`${io.stderrPainter.paint('yellow', 'warning')}: ${place}: ${message}`);
      },
    });
    for await (const result of results) {
      // Yield to the event loop, so that signal handlers can run between verifications.
      await setImmediate();
      stop.throwIfAborted();
      allValid &&= result.verdict === 'valid';
      io.print(
        json || flags['json'] === true
          ? formatRevVerification(result)
          : formatLine(io, result, SIGNATURE_REASONS[result.reason].help),
      );
    }
    return allValid ? EXIT.done : EXIT.refused;
  },
};

/** Reads regular files only, because a pipe or device could block forever. Data appended meanwhile is ignored. */
async function readKeyFile(flag: string, file: string | undefined): Promise<Buffer | undefined> {
  if (file === undefined) return undefined;
  try {
    return await readRegularFile(file, MAX_KEY_FILE_BYTES);
  } catch (error) {
    const reason = (error as NodeJS.ErrnoException).code ?? getErrorMessage(error);
    throw new UsageError(`--${flag} ${file} cannot be read: ${reason}`);
  }
}

async function readRegularFile(file: string, maxBytes: number): Promise<Buffer> {
  // Without O_NONBLOCK, opening a pipe blocks until it has a writer.
  await using handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK);
  const stats = await handle.stat();
  if (!stats.isFile()) throw new Error('not a regular file');
  if (stats.size > maxBytes) throw new Error(`larger than ${maxBytes / 1024 / 1024} MiB`);
  const content = Buffer.alloc(stats.size);
  let length = 0;
  while (length < content.length) {
    const { bytesRead } = await handle.read(content, length, content.length - length, length);
    if (bytesRead === 0) break;
    length += bytesRead;
  }
  return content.subarray(0, length);
}

/** Returns null for an unreadable list, which refuses every signature. It must never count as an empty list. */
async function readRevoked(io: Io, file: string | undefined): Promise<Buffer | null | undefined> {
  try {
    return await readKeyFile('revoked', file);
  } catch (error) {
    io.log(`${io.stderrPainter.paint('red', 'error')}: ${getErrorMessage(error)}; every signature is refused`);
    return null;
  }
}

/** Accepts a time with a zone, a date (midnight UTC) or seconds since the epoch. */
function parseTime(text: string | undefined): Date {
  if (text === undefined) return new Date();
  if (/^@?\d{1,11}$/.test(text)) return new Date(Number(text.replace('@', '')) * 1000);
  const match = /^(\d{4}-\d{2}-\d{2})(?:[T ]\d{2}:\d{2}(?::\d{2}(?:\.\d{1,9})?)?(?:Z|[+-]\d{2}:?\d{2}))?$/.exec(text);
  const time = new Date(match ? text.replace(' ', 'T') : Number.NaN);
  const day = match ? new Date(match[1]!) : time;
  // `Date` rolls 30 February over into March, so check that the day is unchanged.
  if (Number.isNaN(time.getTime()) || Number.isNaN(day.getTime()) || day.toISOString().slice(0, 10) !== match?.[1])
    throw new UsageError(`--at takes a time such as 2026-01-31T12:00:00Z or seconds since 1970, not ${text}`);
  return time;
}

/** Returns the local UTC offset in minutes on the given date. Times without a zone in allowed_signers are local. */
function getLocalOffset(wallMs: number): number {
  const wall = new Date(wallMs);
  const local = new Date(
    wall.getUTCFullYear(),
    wall.getUTCMonth(),
    wall.getUTCDate(),
    wall.getUTCHours(),
    wall.getUTCMinutes(),
    wall.getUTCSeconds(),
  );
  return (wallMs - local.getTime()) / 60_000;
}

function formatLine(
  io: Io,
  { rev, oid, verdict, format, principal, fingerprint, reason, detail }: RevVerification,
  help: string,
): string {
  const style = verdict === 'valid' ? 'green' : verdict === 'invalid' ? 'red' : 'yellow';
  const name = oid === null || oid.startsWith(rev) ? rev : `${rev} (${oid.slice(0, 12)})`;
  const signer = [principal, format === 'none' ? null : format, fingerprint].filter((part) => part !== null).join(' ');
  const explanation = verdict === 'valid' ? [] : [`${reason}: ${help}`, ...(detail === '' ? [] : [`(${detail})`])];
  return [`${io.paint(style, verdict)} ${name}`, ...(signer === '' ? [] : [signer]), ...explanation].join('  ');
}
