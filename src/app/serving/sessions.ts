// Stores, lists and revokes the sessions of the dashboard.
import { Fault } from '../../core/fault.ts';
import type { StoredSession } from '../../core/sign-in/session.ts';
import type { OperationContext } from '../../operations/context.ts';

/**
 * The limit on sessions applies to each person or token separately, so that nobody can sign others out by signing in
 * often.
 */
const MAX_SESSIONS_PER_NAME = 100;

export interface SessionSummary {
  /** The name of the token, or the address of the person. */
  readonly name: string;
  readonly kind: 'token' | 'person';
  readonly sinceMs: number;
  readonly untilMs: number;
}

export function createSessionStore({ deps: { state, clock } }: OperationContext) {
  const { sessions } = state.controller;
  return {
    get: (id: string): StoredSession | null => sessions.get(id),
    delete: (id: string): void => sessions.delete(id),
    /** Also deletes the sessions that have expired, and the oldest ones beyond the limit. */
    add(id: string, session: StoredSession): void {
      let count = 1;
      for (const [oldId, { name, untilMs }] of [...sessions.entries()].sort(([, a], [, b]) => b.sinceMs - a.sinceMs))
        if (untilMs <= clock.nowMs() || (name === session.name && ++count > MAX_SESSIONS_PER_NAME))
          sessions.delete(oldId);
      sessions.put(id, session);
    },
  };
}

export function listSessions({ deps: { state, clock } }: OperationContext): readonly SessionSummary[] {
  return state.controller.sessions
    .list()
    .filter(({ untilMs }) => untilMs > clock.nowMs())
    .map(({ name, grant, sinceMs, untilMs }) => ({ name, kind: grant.kind, sinceMs, untilMs }))
    .sort((a, b) => a.sinceMs - b.sinceMs);
}

/** Without a name, it revokes all sessions. Throws NOT_FOUND for a name that has none, which may be mistyped. */
export function revokeSessions(
  { deps: { state, clock } }: OperationContext,
  { name }: { readonly name?: string | undefined },
): { readonly revoked: number } {
  const { sessions } = state.controller;
  const selected = [...sessions.entries()].filter(
    ([, session]) => name === undefined || session.name.toLowerCase() === name.toLowerCase(),
  );
  for (const [id] of selected) sessions.delete(id);
  const revoked = selected.filter(([, { untilMs }]) => untilMs > clock.nowMs()).length;
  if (name !== undefined && revoked === 0)
    throw new Fault('NOT_FOUND', `${name} has no session`, { data: { cure: '`windlass sessions` lists the names' } });
  return { revoked };
}
