// Recognises the errors that mean that a node's engine cannot be used at all. They prove nothing about a stack, and
// unfinished work must wait for the engine instead of failing.

export const ENGINE_UNAVAILABLE_CODES = ['ENGINE_UNREACHABLE', 'ENGINE_CHANGED', 'ENGINE_DUPLICATE'] as const;

export const isEngineUnavailable = (code: string): boolean => ENGINE_UNAVAILABLE_CODES.some((known) => known === code);

/** The engine answers, but the operator has not accepted it for the node. */
export const isEngineUnaccepted = (code: string): boolean => code === 'ENGINE_CHANGED' || code === 'ENGINE_DUPLICATE';
