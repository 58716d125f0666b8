// Plain words for the reasons of conditions and events. The dashboard shows them, so a search of the events finds them.
import type { EventReason } from './event.ts';

/** Only the reasons that stay unclear when their name is split into words. */
const REASONS: Partial<Record<EventReason, string>> = {
  Progressing: 'Deploying',
  InvalidSpec: 'Invalid configuration',
  RenderFailed: 'Missing value or template error',
  DependencyNotReady: 'Waiting for another stack',
  EngineUnreachable: 'Docker unreachable',
  EngineRecovered: 'Docker reachable again',
  SourceUnreachable: 'Git unreachable',
  SourceRecovered: 'Following git again',
  ImageMissing: 'Image unavailable',
  CrashLoop: 'Crashing',
  OneShotFailed: 'One-shot service failed',
  SettleTimeout: 'Not stable in time',
  OutsideWindow: 'Waiting for a deploy window',
  UninstallFailed: 'Removal failed',
  PruneGuarded: 'Removal needs confirmation',
  NotVerified: 'Commit not verified',
  // The reason compares the containers with the deployed version, and not with git.
  InSync: 'No drift',
  Held: 'On hold',
  Removed: 'Removed, data kept',
};

export function formatReason(reason: string): string {
  const words = reason.replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return REASONS[reason as EventReason] ?? words;
}
