// The Vitest projects. scripts/test/projects.ts assigns the files to them.
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { listTestFiles } from './scripts/test/projects.ts';
import { IS_FULL_SWEEP, SWEEP_FILTER, SWEEP_TAGS } from './scripts/test/sweep-mode.ts';
import { LongestFirst } from './scripts/test/vitest-order.ts';

// Unit tests run beside engine tests, whose containers can take most of the CPU for a while.
const common = { pool: 'forks', testTimeout: 60_000, hookTimeout: 60_000, expect: { poll: { timeout: 50_000 } } };

// Node.js loads these files itself, as it does for the CLI. That is faster than Vite, but cannot replace modules.
const native = { ...common, experimental: { viteModuleRunner: false, nodeLoader: false } };
// Starting a program copies the page tables of the test's process, which can cost more than the program itself. With huge
// pages for malloc, these tables are much smaller. The set-up files remove the variable, so no program inherits it.
// Files that measure their own memory run on Vite or on the engine, and those projects keep the normal pages.
const hugePages = { env: { GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1' } };
const shared = { ...native, ...hugePages, isolate: false, setupFiles: ['scripts/test/vitest-shared.ts'] };
const isolated = { ...native, ...hugePages, setupFiles: ['scripts/test/vitest-isolated.ts'] };
const onEngine = { ...native, setupFiles: [...isolated.setupFiles, 'scripts/test/vitest-engine.ts'], testTimeout: 120_000, hookTimeout: 120_000 };

// Vite loads these files. Each starts a new process, and TypeBox alone is hundreds of modules unless it is bundled first.
const onVite = { ...common, deps: { optimizer: { ssr: { enabled: true, include: ['typebox'] } } } };

// The projects of a suite share their workers, so unit tests fill the time in which the last engine test runs.
// There is one more worker than there are cores, because some tests wait for git, the engine or a timeout.
const main = { maxWorkers: availableParallelism() + 1, sequence: { groupOrder: 0 } };
// These suites have many engine tests, and more cores do not make the engine take more of them at once.
const slow = { maxWorkers: 3, sequence: { groupOrder: 1 } };
// An integration file waits for more than half of its time, so it takes five to keep two cores busy. Four of the
// release suite's heavier files are enough for that.
const integration = { maxWorkers: IS_FULL_SWEEP ? 4 : 5, sequence: { groupOrder: 2 } };

// The histories of the release suite share two cores. They get the factor that .ci/run gives to its history.
const slowdown = IS_FULL_SWEEP ? { env: { WINDLASS_SLOWDOWN: process.env['WINDLASS_SLOWDOWN'] || '3' } } : {};

const projects = {
  unit: { ...shared, ...main },
  isolated: { ...isolated, ...main },
  vite: { ...onVite, ...main },
  e2e: { ...onEngine, ...main },
  slow: { ...isolated, ...slow },
  'slow-unit': { ...shared, ...slow },
  'slow-vite': { ...onVite, ...slow },
  // Some of these tests build several images, which takes longer on the containerd store.
  'slow-e2e': { ...onEngine, ...slow, testTimeout: 300_000, hookTimeout: 300_000 },
  // These files start hosts and servers beside each other, so a test can take several times as long as it does alone.
  integration: { ...onEngine, ...integration, testTimeout: 600_000, hookTimeout: 600_000 },
  // Some of these tests take five minutes on a fast machine, and four times as long on a shared one.
  release: { ...onEngine, ...integration, testTimeout: 1_800_000, hookTimeout: 1_800_000 },
  // An emulated guest needs a core to itself, so these files run last, one at a time.
  'release-guests': { ...onEngine, maxWorkers: 1, sequence: { groupOrder: 4 }, testTimeout: 600_000, hookTimeout: 600_000 },
  // A history waits for about half of its time.
  histories: { ...onEngine, ...slowdown, maxWorkers: 1, maxConcurrency: Number(process.env['WINDLASS_HISTORIES_AT_ONCE']) || 4, sequence: { groupOrder: 3 } },
};

// A file in test/release always runs whole.
const selectTags = (project: string) => (project.startsWith('release') ? {} : { tags: SWEEP_TAGS, tagsFilter: SWEEP_FILTER });

export default defineConfig({
  test: {
    // Vitest ignores this flag if a sequencer is set.
    sequence: process.argv.includes('--sequence.shuffle.files') ? {} : { sequencer: LongestFirst },
    projects: [...listTestFiles()].map(([name, include]) => ({ test: { ...projects[name], ...selectTags(name), name, include } })),
  },
});
