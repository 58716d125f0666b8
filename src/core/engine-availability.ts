// Recognises the errors that mean that a node's engine cannot be used at all. They prove nothing about a stack, and
// unfinished work must wait for the engine instead of failing.

import { Fault } from './fault.ts';

const SWARM_UNAVAILABLE_CODES = ['SWARM_UNAVAILABLE', 'SWARM_NOT_MANAGER', 'SWARM_CHANGED'] as const;

export const ENGINE_UNAVAILABLE_CODES = [
  'ENGINE_UNREACHABLE',
  'ENGINE_CHANGED',
  'ENGINE_DUPLICATE',
  'ENGINE_UNSUPPORTED',
  ...SWARM_UNAVAILABLE_CODES,
] as const;

/**
 * Whether the error means that the node's Swarm cannot be used. That affects its Swarm stacks, but not its Compose
 * stacks.
 */
export const isSwarmUnavailable = (code: string): boolean => SWARM_UNAVAILABLE_CODES.some((known) => known === code);

export const isEngineUnavailable = (code: string): boolean => ENGINE_UNAVAILABLE_CODES.some((known) => known === code);

/** Returns the error of a call that has failed, or null. Throws if it was cancelled or the engine is unavailable. */
export const catchRefusal = (call: Promise<unknown>): Promise<Fault | null> =>
  call.then(
    () => null,
    (error: unknown) => {
      if (error instanceof Fault && !isEngineUnavailable(error.code) && error.code !== 'CANCELLED') return error;
      throw error;
    },
  );

export const createStartFault = (service: string, refusal: Fault): Fault =>
  new Fault(refusal.code, `service ${service} cannot be started again: ${refusal.message}`, {
    data: { cure: 'remove the cause on the host, or push a fix', ...refusal.data, service },
    cause: refusal,
  });

/** The engine answers, but the operator has not accepted it for the node. */
export const isEngineUnaccepted = (code: string): boolean =>
  code === 'ENGINE_CHANGED' || code === 'ENGINE_DUPLICATE' || code === 'SWARM_CHANGED';
