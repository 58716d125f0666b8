// Makes Node.js load modules faster in the processes that run tests without Vite. Import it once per process.
import { registerHooks, setSourceMapsSupport } from 'node:module';

// Node.js keeps positions when it strips types, so source maps would only make stack traces slower.
setSourceMapsSupport(false);

const RELATIVE_MODULE = /^\.\.?\/.*\.(ts|mjs)$/;

// Vitest's own hook sends a message to its main process for each of the thousands of imports, which only its watch mode
// needs. An import that names its file needs no search either.
registerHooks({
  resolve(specifier, context, resolveNext) {
    const extension = RELATIVE_MODULE.exec(specifier)?.[1];
    if (extension === undefined || !context.parentURL?.startsWith('file:')) return resolveNext(specifier, context);
    const url = new URL(specifier, context.parentURL).href;
    return { url, format: extension === 'ts' ? 'module-typescript' : 'module', shortCircuit: true };
  },
});
