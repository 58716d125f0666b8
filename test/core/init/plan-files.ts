// Runs the planner of `windlass init` on files in memory.

import { expect } from 'vitest';
import { parse } from 'yaml';
import { type InitOptions, planInit } from '../../../src/core/init/plan-init.ts';
import { checkText } from '../../../src/core/spec/validate/check-document.ts';
import { loadFiles } from '../spec/load-files.ts';

export type Files = Record<string, string>;
export const WEB = 'services:\n  web: { image: nginx }\n';

export function planFiles(tracked: Files, ignored: Files = {}, options: InitOptions = {}) {
  const disk = { ...tracked, ...ignored };
  return planInit(
    {
      folderName: 'Home.Lab',
      originUrl: 'git@example.org:team/infra.git',
      prefix: '',
      tracked: new Set(Object.keys(tracked)),
      submodules: [],
      links: [],
      isEdited: (path) => path in tracked && path in ignored,
      untracked: [],
      isRoot: (path) => path === '/srv/lab',
      exists: (path) => Object.keys(disk).some((file) => file === path || file.startsWith(`${path}/`)),
      read: (path, isStrict) =>
        isStrict && disk[path]?.includes('\uFFFD') ? { refused: 'not-utf8' } : (disk[path] ?? { refused: 'missing' }),
    },
    options,
  );
}

/** Also checks that the documents are valid, that the loader finds nothing forgotten, and that a second run would change nothing. */
export function init(tracked: Files, ignored: Files = {}, options: InitOptions = {}) {
  const { files, report } = planFiles(tracked, ignored, options)!;
  for (const [path, text] of files)
    expect(checkText(path === 'fleet.yaml' ? 'Fleet' : 'Stack', path, text).diagnostics).toEqual([]);
  const again = planFiles({ ...tracked, ...Object.fromEntries(files) }, ignored, options)!;
  expect([...again.files]).toEqual([['fleet.yaml', files.get('fleet.yaml')]]);
  const { diagnostics } = loadFiles({ ...tracked, ...Object.fromEntries(files) }).fleet;
  expect(diagnostics.filter(({ code }) => code.startsWith('PROJECT_'))).toEqual([]);
  return {
    ...report,
    names: report.stacks.map(({ name }) => name),
    suspended: report.stacks.filter(({ suspended }) => suspended).map(({ name }) => name),
    reasons: Object.fromEntries(report.skipped.map(({ file, reason }) => [file, reason])),
    written: Object.fromEntries([...files].map(([path, text]) => [path, parse(text)])),
  };
}
