// Writes docs/reference/ from the command declarations, the schemas and the error tables.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { REFERENCE_DIR, renderPages } from './reference/pages.ts';

mkdirSync(REFERENCE_DIR, { recursive: true });
for (const [name, text] of Object.entries(renderPages())) writeFileSync(join(REFERENCE_DIR, name), text);
