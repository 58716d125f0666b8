// Plain words for the controller's reasons, triggers and IDs.
import type { DeployedImage } from '../../../src/core/images/deployed-images.ts';

export { formatReason } from '../../../src/core/status/format-reason.ts';

const TRIGGERS: readonly (readonly [RegExp, string])[] = [
  [/^rollback$/, 'after a failed deploy'],
  [/^api:(.+)/, 'requested by $1'],
  [/^cli:(.+)/, 'run by $1'],
  [/^(?:cli|prune)$/, 'from the command line'],
  [/^nudge$/, 'requested by an operator'],
  [/^new image$/, 'for a new image'],
  [/^webhook$/, 'after a push, by webhook'],
  [/^(?:push|poll|new revision)$/, 'after a push'],
  [/^pull-request$/, 'for a pull request'],
  [/^(?:request|restore)\b.*/, 'for a signed request'],
  [/^host file changed$/, 'after a host file changed'],
  [/^secret changed$/, 'after a secret changed'],
  [/^provider (.+) is ready$/, 'once $1 was ready'],
  [/^(?:hook|deploy)$/, 'as part of a deploy'],
  [/^job ended$/, 'once a job had ended'],
  [/^retry$/, 'retried automatically'],
  [/^schedule$/, 'on schedule'],
  [/^start$/, 'when the controller started'],
  [/^engine connected$/, 'when Docker was reachable again'],
  [/^(container|network|volume|service|node|config|secret) .+/, 'after a $1 changed'],
  [/^(?:engine|swarm|health|image)\b.*/, 'after a change in Docker'],
];

/**
 * Says what started a run. Of several triggers, the one that comes first in `TRIGGERS` explains it best. A push only
 * woke the controller for a run that no commit has caused.
 */
export function formatTrigger(trigger: string, isByCommit = true, operation = 'job'): string {
  // A deploy has no schedule of its own, so that trigger is a timer of the controller.
  if (trigger === 'schedule' && !['backup', 'drill', 'job'].includes(operation)) return 'at a routine check';
  if (!isByCommit && /^(?:(?:webhook|push|poll|new revision)(?:, |$))+$/.test(trigger)) return 'after a fetch';
  for (const [pattern, label] of TRIGGERS) {
    const match = trigger.split(', ').find((part) => pattern.test(part));
    if (match !== undefined) return match.replace(pattern, label);
  }
  return trigger;
}

/** Abbreviates the IDs of archives and images, except in quoted commands and in paths, which must work as shown. */
export const shortenIds = (text: string): string =>
  text.replace(
    /`[^`\n]+`|(?<![\w/]|volume )([0-9a-f]{12})[0-9a-f]{52}(?![\w/])/g,
    (whole, start?: string) => start ?? whole,
  );

/** A tag such as `main` names no version, so it gets the start of the digest. */
export function formatVersion({ image, digest }: DeployedImage): string {
  const name = image.replace(/@.*/, '').replace(/^.*\//, '');
  return digest === undefined || /:.*\d/.test(name) ? name : `${name}@${digest.slice(0, 7)}`;
}

/** A time that stands beside an outcome is when the run got that outcome. A run that has not ended has `endedAtMs` 0. */
export const getOutcomeTime = (run: { readonly startedAtMs: number; readonly endedAtMs: number }): number =>
  run.endedAtMs || run.startedAtMs;
