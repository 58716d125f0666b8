#!/usr/bin/env node
// The process entry point. Heavy modules are loaded only by the commands that need them.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Flags, OpenedApp, RequiredResources } from './cli/command.ts';
import type { SourceSpec } from './ports/source.ts';

// Hide Node's warning that node:sqlite is experimental, because users cannot act on it.
process.removeAllListeners('warning');
process.on('warning', (warning) => {
  if (warning.name !== 'ExperimentalWarning') process.stderr.write(`${warning.name}: ${warning.message}\n`);
});

/** The process exits this long after a forced shutdown, even if some work has not stopped. */
const GRACE_MS = 5_000;

const argv = process.argv.slice(2);
if (argv[0] === '--version' || argv[0] === 'version') {
  const { version } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8')) as {
    version: string;
  };
  process.stdout.write(`windlass ${version}\n`);
} else if (Number.parseInt(process.versions.node, 10) < 24) {
  process.stderr.write(`windlass needs Node.js 24 or newer, and ${process.execPath} is ${process.version}\n`);
  process.exitCode = 1;
} else process.exitCode = await main();

async function main(): Promise<number> {
  const [{ Io }, { runCli }, { redactor }, { Fault }] = await Promise.all([
    import('./cli/io.ts'),
    import('./cli/cli.ts'),
    import('./adapters/process/redact.ts'),
    import('./core/fault.ts'),
  ]);
  const io = new Io(
    { out: process.stdout, err: process.stderr, in: process.stdin },
    { redact: (text) => redactor.redact(text) },
  );
  const stop = new AbortController();
  const abort = new AbortController();
  let drains = false;
  let checksPaths = false;
  const forceShutdown = (): void => {
    setTimeout(() => process.exit(1), GRACE_MS).unref();
    abort.abort(new Fault('CANCELLED', 'cancelled by a forced shutdown'));
  };
  const onSignal = (): void => {
    if (abort.signal.aborted) process.exit(1);
    if (drains && !stop.signal.aborted)
      io.log('finishing the running steps; press Ctrl+C again to exit now. Run the same command again to continue');
    else if (drains) io.log('exiting now; run the same command again to continue');
    const isSecond = stop.signal.aborted;
    stop.abort(new Fault('CANCELLED', 'stopped'));
    if (isSecond || !drains) forceShutdown();
  };
  process.on('SIGINT', onSignal);
  process.on('SIGTERM', onSignal);
  const code = await runCli({
    io,
    argv,
    rawObjects: async () => (await import('./adapters/git/objects/raw-objects.ts')).createRawObjectSource(),
    clone: async () => (await import('./adapters/git/clone/clone.ts')).openCurrentClone(),
    checkout: async (folder) => (await import('./adapters/git/clone/checkout.ts')).openCheckout(folder),
    bundled: async () => (await import('./wire.ts')).readBundledApps(),
    stop: stop.signal,
    forceStop: abort.signal,
    onCommand: (command) => {
      drains = command.drains ?? false;
      // The commands that drain are those that change containers.
      checksPaths = drains || command.path[0] === 'doctor';
    },
    open: (flags, needs) => open(flags, needs, checksPaths, (line) => io.log(line)),
  });
  process.off('SIGINT', onSignal);
  process.off('SIGTERM', onSignal);
  return code;
}

/**
 * Opens the repository and state directory that a command works on. Throws UsageError, or a Fault for an unusable state
 * directory.
 */
async function open(
  flags: Flags,
  needs: RequiredResources,
  checksPaths: boolean,
  warn: (line: string) => void,
): Promise<OpenedApp> {
  const [{ loadSettings }, { findEnclosingClone }] = await Promise.all([
    import('./settings.ts'),
    import('./source-settings.ts'),
  ]);
  const detached = needs === 'scratch' || needs === 'snapshot';
  const snapshot: 'worktree' | 'commit' = flags['worktree'] ? 'worktree' : 'commit';
  let settings = await loadSettings(flags, { detached });
  // A configured remote has no working tree, so --worktree means the checkout around us.
  const wantsCheckout = snapshot === 'worktree' && !flags['source'] && !/^(\/|file:)/.test(settings.source?.url ?? '');
  if (detached && (settings.source === null || wantsCheckout))
    settings = await loadSettings(
      { ...flags, source: findEnclosingClone('.'), ref: flags['ref'] ?? 'HEAD' },
      { detached },
    );
  const { source, unsupported, pollMs, intervalMs, ...configured } = settings;
  if (unsupported.length > 0) warn(`warning: windlass.yaml: ignoring unsupported settings: ${unsupported.join(', ')}`);
  const { NO_SOURCE_HELP, NO_SOURCE, createUnconfiguredSource } = await import(
    './operations/source/unconfigured-source.ts'
  );
  if (source === null && needs !== 'state') {
    const { UsageError } = await import('./cli/command.ts');
    throw new UsageError(`${NO_SOURCE}\n  help     ${NO_SOURCE_HELP}`);
  }
  const [{ openDependencies }, { App }, { SOURCE_KEY }] = await Promise.all([
    import('./wire.ts'),
    import('./app/app.ts'),
    import('./operations/source/accept-revision.ts'),
  ]);
  // Use a temporary state directory unless --state is given, so that a local controller's state never sees another
  // repository.
  const isScratch = detached && flags['state'] === undefined;
  if (isScratch) await (await import('./adapters/files/scratch-folders.ts')).cleanTemporaryScratch(tmpdir());
  const scratch = isScratch ? mkdtempSync(join(tmpdir(), 'windlass-')) : null;
  const options = {
    ...configured,
    stateDir: scratch ?? configured.stateDir,
    ...(needs === 'snapshot' ? { snapshot } : {}),
  };
  // This placeholder is never fetched. It allows opening the state, which records the real source.
  const placeholder: SourceSpec = { name: 'main', url: options.stateDir, ref: 'main' };
  let deps = await openDependencies({ ...options, source: source ?? placeholder });
  if (source === null) {
    const storedSource = deps.store.value(SOURCE_KEY) as SourceSpec | undefined;
    if (storedSource) {
      await deps.close();
      deps = await openDependencies({ ...options, source: storedSource });
    } else deps = { ...deps, source: createUnconfiguredSource(placeholder.name) };
  }
  if (checksPaths)
    await deps.checkSharedPaths().catch(async (error: { code?: string }) => {
      // The command reports an unreachable engine itself, and the check runs again before the first deploy.
      if (error.code !== 'PATH_NOT_SHARED') return;
      await deps.close();
      throw error;
    });
  return {
    app: new App(deps),
    ...(pollMs === undefined ? {} : { pollMs }),
    ...(intervalMs === undefined ? {} : { intervalMs }),
    async close() {
      await deps.close();
      if (scratch) rmSync(scratch, { recursive: true, force: true });
    },
  };
}
