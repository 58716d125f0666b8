// Runs before each test file that has its own process and does not need Vite.
import { flushCompileCache } from 'node:module';
import { afterAll } from 'vitest';
import './vitest-loader.ts';

// vitest.config.ts sets this variable for the test's own process, not for the programs that it starts.
delete process.env['GLIBC_TUNABLES'];

// Vitest kills its workers, so Node.js would never save the compiled sources for the next file.
afterAll(() => flushCompileCache());
