#!/usr/bin/env node
// The process entry point. Heavy modules are loaded only by the commands that need them.
import { readBundledApps, readVersion } from './bootstrap/package-files.ts';

// Hide Node's warnings about experimental features, because users cannot act on them.
process.removeAllListeners('warning');
process.on('warning', (warning) => {
  if (warning.name !== 'ExperimentalWarning') process.stderr.write(`${warning.name}: ${warning.message}\n`);
});

/** The process exits this long after a forced shutdown, even if some work has not stopped. */
const GRACE_MS = 5_000;
/**
 * The process exits this long after its controller has stopped, or its command has ended. Work that was abandoned on a
 * silent node or store would retry for minutes, and a call to a hung disk may never return.
 */
const LINGER_MS = 2_000;

const argv = process.argv.slice(2);
if (argv[0] === '--version' || argv[0] === 'version') {
  process.stdout.write(`windlass ${readVersion()}\n`);
} else if (Number.parseInt(process.versions.node, 10) < 26) {
  process.stderr.write(`windlass needs Node.js 26 or newer, and ${process.execPath} is ${process.version}\n`);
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
  let stopNotice: string | undefined;
  let checksPaths = false;
  let isController = false;
  let isSignalled = false;
  const forceShutdown = (): void => {
    setTimeout(() => exit(1), GRACE_MS).unref();
    abort.abort(new Fault('CANCELLED', 'cancelled by a forced shutdown'));
  };
  const onSignal = (): void => {
    if (abort.signal.aborted) exit(1);
    if (stopNotice !== undefined) io.log(isSignalled ? 'exiting now' : `${stopNotice}; press Ctrl+C again to exit now`);
    else if (drains && !isSignalled)
      io.log('finishing the running steps; press Ctrl+C again to exit now. Run the same command again to continue');
    else if (drains) io.log('exiting now; run the same command again to continue');
    const isSecond = isSignalled;
    isSignalled = true;
    stop.abort(new Fault('CANCELLED', 'stopped'));
    if (isSecond || !drains) forceShutdown();
  };
  process.on('SIGINT', onSignal);
  process.on('SIGTERM', onSignal);
  const code = await runCli({
    io,
    argv,
    rawObjects: async () => (await import('./adapters/git/objects/raw-objects.ts')).createRawObjectSource(),
    clone: async () => (await import('./bootstrap/open-clone.ts')).openCurrentClone(),
    hasState: async (flags) => (await import('./bootstrap/open-app.ts')).hasState(flags),
    hasNodes: async (flags) => (await import('./bootstrap/open-app.ts')).hasNodes(flags),
    connectForge: async (url, readCredential) =>
      (await import('./bootstrap/forge.ts')).connectForge(url, { env: process.env, readCredential }),
    checkout: async (folder) => (await import('./adapters/git/clone/checkout.ts')).openCheckout(folder),
    surveyEngines: async (flags, signal) =>
      (await import('./bootstrap/survey-engines.ts')).surveyEngines(flags, signal),
    newHost: () => import('./bootstrap/new-host/restore-controller.ts'),
    setupHost: async (...args) => (await import('./bootstrap/setup/open-host.ts')).openSetupHost(...args),
    bundled: async () => readBundledApps(),
    env: process.env,
    connect: async (server) => (await import('./bootstrap/remote.ts')).connectToServer(server),
    stop: stop.signal,
    forceStop: abort.signal,
    onCommand: (command) => {
      drains = command.drains ?? false;
      stopNotice = command.stopNotice;
      isController = command.path[0] === 'run';
      // The systemd unit sends SIGHUP to reload. Unlike a repeated Ctrl+C, a repeated SIGHUP never forces the exit.
      if (isController) process.on('SIGHUP', () => stop.abort(new Fault('CANCELLED', 'stopped')));
      // Check that the engine sees the same paths as this process, for `doctor` and for the commands that change
      // containers. The latter have `drains`, which means that they finish their running steps after Ctrl+C.
      checksPaths = drains || command.path[0] === 'doctor';
    },
    open: async (flags, needs) =>
      (await import('./bootstrap/open-app.ts')).openApp(flags, needs, checksPaths, (line) =>
        io.log(line, { level: 'warning' }),
      ),
  });
  process.off('SIGINT', onSignal);
  process.off('SIGTERM', onSignal);
  setTimeout(() => {
    // The empty write waits for the output that is still buffered.
    if (isController || isWaitingFor('FSReq') || isWaitingFor('TCPSocket')) process.stdout.write('', () => exit(code));
  }, LINGER_MS).unref();
  return code;
}

function isWaitingFor(resource: 'FSReq' | 'TCPSocket'): boolean {
  return process.getActiveResourcesInfo().some((name) => name.startsWith(resource));
}

/**
 * Exits even if a disk hangs. On exit, Node.js waits for its threads, including one that is stuck in a file system
 * call. `execve` ends such threads by replacing the process with a program that only exits.
 */
function exit(code: number): never {
  if (isWaitingFor('FSReq'))
    process.once('exit', () =>
      process.execve?.(process.execPath, [process.execPath, '-e', `process.exit(${code})`], {}),
    );
  process.exit(code);
}
