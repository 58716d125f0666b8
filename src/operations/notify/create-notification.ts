// Turns a draft into the redacted notification that is stored and sent.
import { toDashboardLink } from '../../core/notify/link.ts';
import type { Notification } from '../../core/notify/notification.ts';
import { truncate } from '../../core/notify/plain-text.ts';
import type { Draft } from '../../core/notify/problem.ts';
import { redactJson } from '../../core/redact-json.ts';
import type { Dependencies } from '../dependencies.ts';

/** The alert of a hold lists all that is at stake. Each kind of receiver applies its own limit. */
const MAX_MESSAGE_LENGTH = 16_000;

export function createNotification({ clock, redact, settings }: Dependencies, draft: Draft): Notification {
  return {
    id: clock.id(),
    time: new Date(clock.nowMs()).toISOString(),
    ...draft,
    title: redact(draft.title),
    message: truncate(redact(draft.message), MAX_MESSAGE_LENGTH),
    ...(draft.commit && { commit: redactJson(draft.commit, redact) }),
    ...(settings.publicUrl !== undefined && { url: toDashboardLink(settings.publicUrl, draft) }),
  };
}
