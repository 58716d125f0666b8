// Runs before each test file of a process that several files share, and makes the files independent of their order.
// Only the sources and the libraries stay loaded: loading them takes longer than most files' tests.
import { randomUUID } from 'node:crypto';
import { flushCompileCache, registerHooks } from 'node:module';
import { getCallSites } from 'node:util';
import { afterAll, expect, vi } from 'vitest';
import { hasRealWork } from '../../test/sim/real-work.ts';
import './vitest-loader.ts';

const TEST_FOLDER = new URL('../../test/', import.meta.url).href;
const SOURCE_FOLDER = new URL('../../src/', import.meta.url).href;
const FILE_ID = randomUUID();

// Each file gets its own copy of the test helpers, because they hold state and register hooks when they are imported.
const hooks = registerHooks({
  resolve(specifier, context, resolveNext) {
    const resolved = resolveNext(specifier, context);
    const isHelper = resolved.url.startsWith(TEST_FOLDER) && !resolved.url.includes('?');
    return isHelper ? { ...resolved, url: `${resolved.url}?file=${FILE_ID}` } : resolved;
  },
});

// vitest.config.ts sets this variable for the test's own process, not for the programs that it starts.
delete process.env['GLIBC_TUNABLES'];

const environment = { ...process.env };
const directory = process.cwd();
const umask = process.umask();
const { setTimeout, setInterval } = globalThis;
const timers = new Set<NodeJS.Timeout>();

/**
 * A simulated crash abandons work, but not its heartbeats and deadlines. Timers of libraries are left alone, because
 * `fetch` uses one timer for the life of the process.
 */
function trackTimers<Start extends typeof setTimeout | typeof setInterval>(start: Start): Start {
  return new Proxy(start, {
    apply(target, self, args) {
      const timer = Reflect.apply(target, self, args);
      const caller = getCallSites(2)[1]?.scriptName ?? '';
      if (caller.startsWith(SOURCE_FOLDER) || caller.startsWith(TEST_FOLDER)) timers.add(timer);
      return timer;
    },
  });
}
Object.assign(globalThis, { setTimeout: trackTimers(setTimeout), setInterval: trackTimers(setInterval) });

// This hook is registered first, so it runs after those of the file.
afterAll(async () => {
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
  Object.assign(globalThis, { setTimeout, setInterval });
  for (const timer of timers) clearTimeout(timer);
  hooks.deregister();
  for (const name of Object.keys(process.env)) if (!(name in environment)) delete process.env[name];
  Object.assign(process.env, environment);
  process.chdir(directory);
  process.umask(umask);
  // Vitest kills its workers, so Node.js would never save the compiled sources for other processes.
  flushCompileCache();
  // Real work that never ends would stop the simulated clocks of later files, and a loop would run in them.
  const isBusy = (): boolean => hasRealWork() || process.getActiveResourcesInfo().includes('Immediate');
  await vi.waitFor(() => expect(isBusy(), 'the tests left a file call, a program or a loop running').toBe(false), {
    interval: 1,
    timeout: 30_000,
  });
});
