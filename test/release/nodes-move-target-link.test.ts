// Moves a database to another node while the link to the target is cut.
import { describe } from 'vitest';
import { testLinkCuts, useHosts } from './moved-database.ts';

useHosts();

describe('a move loses no acknowledged row and never has two writers', () => {
  testLinkCuts('target');
});
