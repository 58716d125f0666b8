// Dispatches each runtime ref to the resolver for its scheme.
import { Fault } from '../core/fault.ts';
import { isRuntimeScheme, isSecretScheme, parseRef, RUNTIME_SCHEMES, type RuntimeScheme } from '../core/spec/ref.ts';
import { didYouMean } from '../core/spec/suggest.ts';

/** The stack, service and hook run for which a ref is resolved. */
export interface RefContext {
  readonly stack: string;
  /** The service that is scaled, or that a job belongs to; null when there is none. */
  readonly service: string | null;
  /** The state of the current hook run, or null outside a hook. */
  readonly hook: HookFacts | null;
}

export interface HookFacts {
  /** Returns the service's original replica count, or null if the run has not scaled it. */
  previous(service: string): number | null;
  output(name: string): string | null;
}

export type RefResolver = (path: string, context: RefContext) => string | Promise<string>;
export type RefResolvers = Readonly<Record<RuntimeScheme, RefResolver>>;

export interface Refs {
  /**
   * Resolves `text` if all of it is a runtime ref. Plain text and secret refs are returned unchanged. A valid key
   * without a value resolves to an empty string, and an unknown scheme or key throws a Fault.
   */
  resolve(text: string, context: RefContext): Promise<string>;
}

export function createRefs(resolvers: RefResolvers): Refs {
  return {
    async resolve(text, context) {
      const ref = parseRef(text);
      if (ref === null || isSecretScheme(ref.scheme)) return text;
      if (!isRuntimeScheme(ref.scheme)) throw unknownRef(text, 'scheme', ref.scheme, RUNTIME_SCHEMES);
      return resolvers[ref.scheme](ref.path, context);
    },
  };
}

/** Creates the error for a key that the scheme does not support. */
export function unknownRefKeyFault(scheme: RuntimeScheme, path: string, known: readonly string[]): Fault {
  return unknownRef(`ref+${scheme}://${path}`, 'key', path, known);
}

function unknownRef(text: string, part: string, value: string, known: readonly string[]): Fault {
  const help = didYouMean(value, known).help;
  return new Fault(
    'USAGE',
    `unknown ${part} in the ref ${text}: expected one of ${known.join(', ')}${help === undefined ? '' : `; ${help}`}`,
    { data: { ref: text } },
  );
}
