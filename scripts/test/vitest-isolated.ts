// Runs before each test file that has its own process and does not need Vite.
import { flushCompileCache } from 'node:module';
import { afterAll } from 'vitest';
import './vitest-loader.ts';

// Vitest kills its workers, so Node.js would never save the compiled sources for the next file.
afterAll(() => flushCompileCache());
