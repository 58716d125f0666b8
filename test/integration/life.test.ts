// Takes a sample of the projects in test/life through their life beside plain Compose. The release suite runs all.
import { expect, it } from 'vitest';
import { testLives } from '../life/life.ts';
import { PROJECTS } from '../life/projects/all.ts';
import { readSchemaKeys, SCHEMA_KEYS } from '../life/schema-keys.ts';
import { findServerProgram } from '../servers.ts';
import { PACKAGED_COMPOSE } from '../versions/compose.ts';

const SAMPLE = ['data-container', 'included-variables'];

it('has each key that the tested versions of Compose know in schema-keys.txt', () => {
  const keys = [PACKAGED_COMPOSE, findServerProgram('docker-compose').path].flatMap(readSchemaKeys);
  expect(keys.filter((key) => !SCHEMA_KEYS.includes(key))).toEqual([]);
});

testLives({
  livesOnFrom: 'takeover',
  isProtected: false,
  projects: PROJECTS.filter(({ name }) => SAMPLE.includes(name)),
});
