// Generates the OpenAPI document that the controller serves. With --check it only exits 1 if the file is outdated.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { ROUTES } from '../../src/server/api/routes.ts';
import { OPENAPI_FILE } from '../../src/server/api/routes-fleet.ts';
import { buildDocument } from './openapi/document.ts';
import { deriveResultSchemas } from './openapi/result-schemas.ts';

const wanted = `${JSON.stringify(buildDocument(ROUTES, deriveResultSchemas()), null, 2)}\n`;
const isCurrent = existsSync(OPENAPI_FILE) && readFileSync(OPENAPI_FILE, 'utf8') === wanted;

if (!process.argv.includes('--check')) {
  mkdirSync(new URL('.', OPENAPI_FILE), { recursive: true });
  writeFileSync(OPENAPI_FILE, wanted);
  console.error(`openapi: ${isCurrent ? 'unchanged' : 'written'}`);
} else if (!isCurrent) {
  console.error('schemas/api/openapi.json differs from src/server/api: run `npm run openapi`');
  process.exitCode = 1;
}
