// All document kinds. Each kind's schema defines its TypeScript type, its validation and its published JSON Schema.
import type { TSchema } from 'typebox';
import { AppSpec } from './app.ts';
import { Backup } from './backup.ts';
import { Controller } from './controller.ts';
import { Fleet } from './fleet.ts';
import { Job } from './job.ts';
import { Policy } from './policy.ts';
import { Clone, Move, Purge, Recover, Restore, Upgrade } from './request.ts';
import { Stack } from './stack.ts';

export const KINDS = {
  Fleet,
  Stack,
  App: AppSpec,
  Job,
  Backup,
  Controller,
  Policy,
  Restore,
  Recover,
  Clone,
  Move,
  Purge,
  Upgrade,
} as const;
export type Kind = keyof typeof KINDS;

export interface DocumentByKind {
  readonly Fleet: Fleet;
  readonly Stack: Stack;
  readonly App: AppSpec;
  readonly Job: Job;
  readonly Backup: Backup;
  readonly Controller: Controller;
  readonly Policy: Policy;
  readonly Restore: Restore;
  readonly Recover: Recover;
  readonly Clone: Clone;
  readonly Move: Move;
  readonly Purge: Purge;
  readonly Upgrade: Upgrade;
}

export const API_VERSION = 'windlass/v1';

/** Returns the name of the kind's file in `schemas/`. */
export const getSchemaFileName = (kind: Kind): string => `${kind.toLowerCase()}.json`;

/** The published JSON Schema (draft 2020-12) of a kind. */
export function getJsonSchema(kind: Kind): Record<string, unknown> {
  return {
    $schema: 'https://json-schema.org/draft/2020-12/schema',
    $id: getSchemaFileName(kind),
    ...(KINDS[kind] as TSchema),
  };
}
