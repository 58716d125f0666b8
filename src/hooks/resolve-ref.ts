// Resolves references such as `ref+hook://previous` against the replica counts and outputs of a hook run.
import type { RefContext } from '../refs/registry.ts';
import type { HookSession } from './session.ts';

export function resolveRef(session: HookSession, text: string, service: string | null): Promise<string> {
  const context: RefContext = {
    stack: session.state.run.stack,
    service,
    hook: {
      previous: (name) => getOwn(session.state.captured, name)?.count ?? null,
      output: (name) => getOwn(session.state.outputs, name) ?? null,
    },
  };
  return session.deps.refs.resolve(text, context);
}

/** Ignores inherited properties, because users can choose names such as `constructor`. */
export function getOwn<T>(record: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(record, name) ? record[name] : undefined;
}
