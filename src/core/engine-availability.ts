// Recognises the errors that mean that a node's engine cannot be used at all. They prove nothing about a stack, and
// unfinished work must wait for the engine instead of failing.

/** The engine answers, but the operator has not accepted it for the node. */
export const isEngineUnaccepted = (code: string): boolean => code === 'ENGINE_CHANGED' || code === 'ENGINE_DUPLICATE';

export const isEngineUnavailable = (code: string): boolean => code === 'ENGINE_UNREACHABLE' || isEngineUnaccepted(code);
