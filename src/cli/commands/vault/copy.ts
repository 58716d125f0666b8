// `windlass vault copy`: copies the secrets of one scope to another, as after a change of a stack's node.
import type { Command } from '../../command.ts';
import { reportImport } from './transfer.ts';
import { readScopeFlag, SCOPE_FLAG } from './vault.ts';

export const copy: Command = {
  path: ['vault', 'copy'],
  summary: 'copy all secrets of one scope to another',
  details: 'Existing secrets keep their values unless --overwrite is given.',
  usage: '--from SCOPE --to SCOPE',
  example: 'windlass vault copy --from stack/shop@local --to stack/shop@attic',
  arity: [0, 0],
  flags: {
    from: { ...SCOPE_FLAG, help: `the scope to read: ${SCOPE_FLAG.help}` },
    to: { ...SCOPE_FLAG, help: 'the scope to write' },
    overwrite: { type: 'boolean', help: 'replace existing secrets that have a different value' },
  },
  async run({ io, json, flags, openApp }) {
    const from = readScopeFlag(flags, null, 'from');
    const to = readScopeFlag(flags, null, 'to');
    const result = await (await openApp('state')).vault.copy({ from, to, overwrite: flags['overwrite'] === true });
    if (json) io.json(result);
    return reportImport(io, result, from);
  },
};
