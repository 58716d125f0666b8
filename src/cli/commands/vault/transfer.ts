// `windlass vault export|import`: transfer all secrets between vaults in an age-encrypted file.
import { writeFile } from 'node:fs/promises';
import type { VaultImportResult } from '../../../app/vault/transfer.ts';
import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';
import { readBounded } from '../../read-bounded.ts';
import { readRecipients } from '../../recipients.ts';

const MAX_EXPORT_BYTES = 64 * 1024 * 1024;
const MAX_IDENTITY_BYTES = 64 * 1024;

export const exportVault: Command = {
  path: ['vault', 'export'],
  summary: 'export all secrets to an age-encrypted file',
  usage: '',
  example:
    'windlass vault export --recipient age1xmwwc06ly3ee5rytxm9mflaz2u56jjj36s0mypdrwsvlul66mv4q47ryef --out vault.age',
  arity: [0, 0],
  flags: {
    recipient: {
      type: 'string',
      value: 'AGE1…',
      multiple: true,
      help: 'an age recipient that can decrypt the file; may be repeated',
    },
    out: { type: 'string', value: 'FILE', help: 'the file to create; default: stdout' },
  },
  async run({ io, json, flags, openApp, call }) {
    const recipients = readRecipients(flags);
    if (recipients.length === 0)
      throw new UsageError(
        '--recipient is missing\n  help     pass --recipient age1…; run `windlass vault key` on another controller to print its recipient',
      );
    const file = textFlag(flags, 'out');
    const app = await openApp('state');
    const { sealed, secrets: count } = await app.vault.export({ recipients });
    if (file !== undefined)
      try {
        await writeFile(file, sealed, { mode: 0o600, flag: 'wx' });
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        throw new UsageError(`cannot write ${file}: ${code === 'EEXIST' ? 'the file already exists' : code}`);
      }
    if (file !== undefined) await app.system.warnIfVolatile(file, call);
    if (json)
      io.printUnredacted(JSON.stringify({ secrets: count, recipients, ...(file ? { file } : { sealed }) }, null, 2));
    else if (file === undefined) io.printUnredacted(sealed.trimEnd());
    io.log(
      `${plural(count, 'secret')} exported for ${plural(recipients.length, 'recipient')}${file ? ` to ${file}` : ''}`,
    );
    return EXIT.done;
  },
};

export const importVault: Command = {
  path: ['vault', 'import'],
  summary: 'import secrets from a vault export',
  details: 'Existing secrets keep their values unless --overwrite is given.',
  usage: 'FILE',
  example: 'windlass vault import vault.age',
  arity: [1, 1],
  flags: {
    identity: {
      type: 'string',
      value: 'FILE',
      help: "the age key that decrypts the file; default: this controller's key",
    },
    overwrite: { type: 'boolean', help: 'replace existing secrets that have a different value' },
  },
  async run({ io, json, flags, args, openApp }) {
    const sealed = (await readBounded(args[0] ?? '', MAX_EXPORT_BYTES, 'an export')).toString('latin1');
    const keyFile = textFlag(flags, 'identity');
    const identity = keyFile === undefined ? null : await readBounded(keyFile, MAX_IDENTITY_BYTES, 'an age key');
    const app = await openApp('state');
    const result = await app.vault.import({
      sealed,
      identity: identity?.toString('utf8'),
      overwrite: flags['overwrite'] === true,
    });
    if (json) io.json(result);
    return reportImport(io, result, 'the export');
  },
};

/** Returns the exit code. */
export function reportImport(io: Io, { made, same, changed, kept }: VaultImportResult, source: string): number {
  for (const { key, scope } of kept) io.log(`kept secret ${key} in ${scope}: ${source} has a different value`);
  io.log(
    [
      `${made.length} created`,
      `${same.length} unchanged`,
      ...(changed.length > 0 ? [`${changed.length} overwritten`] : []),
      ...(kept.length > 0 ? [`${kept.length} kept with a different value; \`--overwrite\` replaces them`] : []),
    ].join(', '),
  );
  return kept.length > 0 ? EXIT.failed : EXIT.done;
}
