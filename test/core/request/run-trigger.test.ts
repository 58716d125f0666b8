import { expect, it } from 'vitest';
import { formatRequestTrigger, parseRequestTrigger } from '../../../src/core/request/run-trigger.ts';

it('writes and reads the stored trigger of a request', () => {
  expect(formatRequestTrigger('purge-shop')).toBe('request purge-shop');
  expect(['request purge-shop', 'requested', 'poll'].map(parseRequestTrigger)).toEqual(['purge-shop', null, null]);
});
