// `windlass init`: declares a repository's Compose projects as a fleet, or writes an example. It overwrites nothing.
import { closeSync, existsSync, openSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { escapeInvisible } from '../../../core/escape-text.ts';
import { getErrorMessage } from '../../../core/fault.ts';
import type { Checkout } from '../../../core/init/checkout.ts';
import type { InitPlan } from '../../../core/init/plan-init.ts';
import { STARTER_FILES } from '../../../core/init/starter.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { CheckoutFolders, inheritOwner } from '../../checkout-folders.ts';
import type { Command, CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatInitReport, formatNextCommands } from '../../views/init.ts';

export const command: Command = {
  path: ['init'],
  summary: 'find the Compose projects here and write fleet.yaml',
  details: 'It asks every configured engine how the projects were started, and changes nothing there.',
  usage: '[FOLDER]',
  example: 'windlass init .',
  flags: {
    'dry-run': { type: 'boolean', help: 'write nothing; with -o json, print the whole report' },
    offline: { type: 'boolean', help: 'read only the repository, and ask no engine' },
    'single-node': { type: 'boolean', help: 'declare all projects for this host, also those in hosts/NAME/' },
  },
  arity: [0, 1],
  async run(context) {
    const folder = context.args[0] ?? '.';
    if (!isInWorkTree(resolve(folder)))
      throw new UsageError(`${folder} is not a git work tree\n  help     create one first: git init -b main ${folder}`);
    if (existsSync(folder) && !existsSync(`${folder}/`)) throw new UsageError(`${folder} is not a folder`);
    const isEmpty = !existsSync(folder) || readdirSync(folder).every((name) => name === '.git');
    const hasStarter = Object.keys(STARTER_FILES).every((file) => existsSync(join(folder, file)));
    if (isEmpty || hasStarter) return writeStarter(context, folder);
    if (!context.checkout) throw new Error('init needs a way to open a checkout');
    const checkout = await context.checkout(folder);
    const { planInit } = await import('../../../core/init/plan-init.ts');
    const { flags, surveyEngines, stop } = context;
    const engines = flags['offline'] === true ? [] : ((await surveyEngines?.(flags, stop)) ?? []);
    const plan = planInit(checkout, { singleNode: flags['single-node'] === true, engines });
    return plan ? writeFleet(context, folder, checkout, plan) : writeStarter(context, folder);
  },
};

function writeStarter({ io, json, flags }: CommandContext, folder: string): number {
  const existing = [...Object.keys(STARTER_FILES), 'fleet.yml'].filter((file) => existsSync(join(folder, file)));
  if (existing.length > 0)
    throw new UsageError(`cannot overwrite the existing ${existing.join(', ')}; nothing was written`);
  const isDryRun = flags['dry-run'] === true;
  if (!isDryRun) createFiles(folder, Object.entries(STARTER_FILES));
  const files = Object.keys(STARTER_FILES).map((file) => join(folder, file));
  if (json) io.json(isDryRun ? { files } : files);
  else io.print(files.join('\n'));
  io.log(isDryRun ? 'Nothing was written.' : `commit them, then: windlass plan --source ${folder}`);
  return EXIT.done;
}

function writeFleet({ io, json, flags }: CommandContext, folder: string, checkout: Checkout, plan: InitPlan): number {
  const { report } = plan;
  if (checkout.prefix !== '')
    throw new UsageError(
      `fleet.yaml belongs in the root of the repository\n  help     windlass init ${join(folder, checkout.prefix.replace(/[^/]+/g, '..'))}`,
    );
  for (const error of report.errors) io.log(formatDiagnostic(io.stderrPainter, error));
  if (report.errors.length > 0)
    throw new UsageError(
      'cannot import the doco-cd, Komodo or SwarmCD configuration; nothing was written\n  help     correct it and run init again',
    );

  const isDryRun = flags['dry-run'] === true;
  const pending = [...plan.files].filter(([path, text]) => checkout.read(path) !== text);
  const files = pending.map(([path]) => join(folder, path));
  if (isDryRun && json) {
    io.json({ files, ...report });
    return EXIT.done;
  }
  if (json) io.log(`${formatInitReport(report)}\n`);
  else io.print(`${formatInitReport(report)}\n`);
  if (isDryRun) {
    io.log('Nothing was written.');
    return EXIT.done;
  }
  const fleetFile = ['fleet.yaml', 'fleet.yml'].find((path) => checkout.exists(path));
  if (fleetFile && pending.length > 0)
    throw new UsageError(
      `${fleetFile} already exists; nothing was written\n  help     to declare the stacks listed above, move it away, run init again and copy your settings back`,
    );
  createFiles(folder, pending);
  if (json) io.json(files);
  else
    io.print(
      files.length > 0
        ? `Wrote ${files.map((file) => escapeInvisible(file)).join(', ')}\n`
        : 'fleet.yaml is up to date.\n',
    );
  io.log(formatNextCommands(folder, [...pending.map(([path]) => path), ...plan.uncommitted], report));
  return EXIT.done;
}

/** Creates all files or none, and never writes through a linked folder, whose content git would not commit. */
function createFiles(folder: string, files: readonly (readonly [string, string])[]): void {
  // The folder of a new repository may not exist yet, so the paths start at the nearest folder that does.
  let root = resolve(folder);
  while (!existsSync(root)) root = dirname(root);
  const folders = new CheckoutFolders(root);
  const created: string[] = [];
  let current = folder;
  try {
    for (const [file, text] of files) {
      current = join(folder, file);
      const path = folders.locate(relative(root, current));
      const descriptor = openSync(path, 'wx');
      created.push(path);
      try {
        writeFileSync(descriptor, text);
        inheritOwner(descriptor, dirname(path));
      } finally {
        closeSync(descriptor);
      }
    }
  } catch (error) {
    for (const path of created) rmSync(path);
    throw new UsageError(`cannot create ${current}: ${getErrorMessage(error)}; nothing was written`);
  } finally {
    folders.close();
  }
}

/** Looks for `.git` in `folder` and its ancestors. In a linked work tree, `.git` is a file. */
function isInWorkTree(folder: string): boolean {
  for (let directory = folder; ; directory = dirname(directory)) {
    if (existsSync(join(directory, '.git'))) return true;
    if (directory === dirname(directory)) return false;
  }
}
