// Compiles src/ into dist/: modules and types for programs that import the plan engine, and a bundle for the command.
// The dashboard is bundled into dist/dashboard.
// `npm run build` also loads the result. With --prepare this is npm's `prepare` script,
// which `npm pack` and installs from git run, possibly without node_modules.
import { execFileSync } from 'node:child_process';
import { chmodSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { ensureDependencies, isPresent, linkNode, log, main, root, run } from '../setup/set-up.mjs';
import { bundleDashboard } from './bundle-dashboard.mjs';
import { bundleProgram } from './bundle-program.mjs';
import { moveChunksToScripts } from './chunk-scripts.mjs';
import { undoNestedGlobalInstall } from './global-git-install.mjs';

const dist = path.join(root, 'dist');
const entry = path.join(dist, 'main.js');
const isPrepare = process.argv.includes('--prepare');

// The shell runs the second line, which JavaScript reads as a string and a comment. A call to a hung disk keeps its
// thread, so the pool gets more than four, which is certain to work only before Node.js starts.
const LAUNCHER = `#!/bin/sh
':' //; export UV_THREADPOOL_SIZE=\${UV_THREADPOOL_SIZE:-16}; exec node "$0" "$@"
`;

// The cache of compiled code lies beside the code, so that only those who can change the program can change it.
// Node.js runs without the cache if it cannot write there.
const START = `import module from 'node:module';
module.enableCompileCache(import.meta.dirname + '/.compiled');
await import('./bundle/main.mjs');
`;

await main(async () => {
  if (isPrepare) linkNode();
  // The `npm ci` of ensureDependencies runs `prepare` too, and needs no build.
  if (isPrepare && process.env.WINDLASS_INSTALLING_DEPENDENCIES) return 0;
  if (isPrepare) undoNestedGlobalInstall();
  if (!isPresent('node_modules', 'typescript')) await ensureDependencies();
  const since = performance.now();
  rmSync(dist, { recursive: true, force: true });
  const code = await run('tsc', ['--project', 'tsconfig.engine.json', ...(isPrepare ? ['--noCheck'] : [])]);
  if (code !== 0) {
    log('build: the sources do not compile');
    return code;
  }
  await bundleProgram(['src/main.ts', 'src/code-cache.ts'], path.join(dist, 'bundle'));
  await moveChunksToScripts(path.join(dist, 'bundle'));
  await bundleDashboard();
  writeFileSync(entry, LAUNCHER + START);
  chmodSync(entry, 0o755);
  if (!isPrepare) await loadCompiledModules();
  log(`build: dist/main.js (${((performance.now() - since) / 1000).toFixed(1)} s)`);
  return 0;
});

/** Most tests run the sources, so they would miss a module that only fails once compiled. */
async function loadCompiledModules() {
  for (const file of readdirSync(dist, { recursive: true }))
    if (file.endsWith('.js') && !file.startsWith('dashboard/') && file !== 'main.js')
      await import(pathToFileURL(path.join(dist, file)).href);
  execFileSync(entry, ['catalog', 'show', 'postgres']);
}
