// `windlass catalog`: lists and shows the bundled apps.

import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import { FORMER_FILE } from '../../../core/spec/former-apps.ts';
import type { Command } from '../../command.ts';

export const list: Command = {
  path: ['catalog', 'list'],
  summary: 'list the bundled apps',
  usage: '',
  example: 'windlass catalog list',
  arity: [0, 0],
  async run({ io, json, bundled }) {
    const { parse } = await import('yaml');
    const apps = Object.entries(await bundled())
      .filter(([path]) => /^[^/]+\/app\.yaml$/.test(path))
      .map(([path, text]) => {
        const spec = parse(text) as { name?: string; version?: string; description?: string };
        return {
          name: spec.name ?? path.split('/')[0] ?? '',
          version: String(spec.version ?? ''),
          description: spec.description ?? '',
        };
      });
    if (json) io.json(apps);
    else
      io.table(
        ['APP', 'VERSION', 'DESCRIPTION'],
        apps.map((app) => [app.name, app.version, app.description]),
      );
    return 0;
  },
};

export const show: Command = {
  path: ['catalog', 'show'],
  summary: 'print the files of a bundled app',
  usage: 'APP',
  example: 'windlass catalog show postgres',
  arity: [1, 1],
  async run({ io, json, args, bundled }) {
    const files = Object.entries(await bundled()).filter(
      ([path]) => isStrictlyWithin(path, args[0] ?? '') && !FORMER_FILE.test(path),
    );
    if (files.length === 0)
      throw new Fault('NOT_FOUND', `unknown bundled app ${args[0]}; \`windlass catalog list\` lists them`);
    if (json) io.json(Object.fromEntries(files));
    else for (const [path, text] of files) io.print(`# ${path}\n${text.trimEnd()}\n`);
    return 0;
  },
};
