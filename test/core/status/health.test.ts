// Which containers affect the health of a service.
import { describe, expect, it } from 'vitest';
import { assessHealth } from '../../../src/core/status/health.ts';
import { container, desired, service } from '../diff/builders.ts';

const replica = (number: number, overrides: Parameters<typeof container>[0] = {}) =>
  container({ id: `c${number}`, name: `shop-web-${number}`, number, ...overrides });
const exited = { state: 'exited', exitCode: 143 } as const;
const assessState = (containers: readonly ReturnType<typeof container>[], replicas = 1) =>
  assessHealth(desired([service({ replicas })]), containers, null).state;

describe('the health of a service', () => {
  it('ignores exited surplus replicas', () => {
    expect(assessState([replica(3, exited), replica(1), replica(2, exited)])).toBe('healthy');
  });

  it('ignores an exited container that shares its number with a running one', () => {
    expect(assessState([replica(1, { ...exited, id: 'old' }), replica(1), replica(2)], 2)).toBe('healthy');
    expect(assessState([replica(1, { ...exited, id: 'old' }), replica(1, exited)])).toBe('failed');
  });

  it('fails when a required replica has exited, even if others are running', () => {
    expect(assessState([replica(1, exited), replica(2)])).toBe('failed');
    expect(assessState([replica(1), replica(2, exited)], 2)).toBe('failed');
  });

  it('waits for a one-shot service to complete', () => {
    const migration = desired([service({ oneShot: true })]);
    expect(assessHealth(migration, [replica(1)], null).state).toBe('waiting');
  });

  it('fails for a restarting container, even a surplus one', () => {
    expect(assessState([replica(1), replica(2, { state: 'restarting' })])).toBe('failed');
  });
});
