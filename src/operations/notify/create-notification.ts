// Turns a draft into the redacted notification that is stored and sent.
import { toDashboardLink } from '../../core/notify/link.ts';
import type { Notification } from '../../core/notify/notification.ts';
import type { Draft } from '../../core/notify/problem.ts';
import { redactJson } from '../../core/redact-json.ts';
import { truncateMessage } from '../../core/status/format-condition.ts';
import type { Dependencies } from '../dependencies.ts';

export function createNotification({ clock, redact, settings }: Dependencies, draft: Draft): Notification {
  return {
    id: clock.id(),
    time: new Date(clock.nowMs()).toISOString(),
    ...draft,
    title: redact(draft.title),
    message: truncateMessage(redact(draft.message)),
    ...(draft.commit && { commit: redactJson(draft.commit, redact) }),
    ...(settings.publicUrl !== undefined && { url: toDashboardLink(settings.publicUrl, draft) }),
  };
}
