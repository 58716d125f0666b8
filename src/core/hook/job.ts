// Applies defaults to a validated `<name>.job.yaml`. Secrets remain placeholders until the job runs.

import { mapValues, type UnknownMap } from '../json.ts';
import { parseDuration } from '../spec/duration.ts';
import type { Job as Declared } from '../spec/kinds/job.ts';
import { splitCommand } from './split-command.ts';

export interface HttpCall {
  readonly url: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | null;
  /** The status codes that count as success. If null, any 2xx status does. */
  readonly statuses: readonly number[] | null;
}

interface JobCommon {
  readonly name: string;
  /** Applies when the action sets no timeout. If both are unset, the default applies. */
  readonly timeoutMs: number | null;
  readonly retries: number | null;
  /**
   * False if the services that the job depends on must not be started for it. By default the field is absent, because
   * the job is hashed into the digests of its phase and of `once` actions.
   */
  readonly startsDependencies?: false;
  /** The declared values. A value that consists of a runtime ref is resolved when the job runs. */
  readonly environment: Readonly<Record<string, string>>;
}

export interface ContainerSettings {
  /** The service from which the job inherits the settings that it omits. */
  readonly service: string | null;
  readonly image: string | null;
  /** An empty list clears the image's entrypoint. */
  readonly entrypoint: readonly string[] | null;
  readonly command: readonly string[] | null;
  readonly user: string | null;
  readonly workingDir: string | null;
  /** The networks to join, by their keys in the Compose model. */
  readonly networks: readonly string[] | null;
  /** The mounts, in Compose's short syntax. */
  readonly volumes: readonly string[] | null;
}

export interface ContainerJob extends ContainerSettings, JobCommon {
  readonly context: 'container';
  /**
   * When to remove the finished container. A container from an earlier run is always removed before a new one starts.
   */
  readonly deleteAfter: { readonly success: boolean; readonly failure: boolean };
  /** How long to keep a finished container. If null, it stays until the job runs again. */
  readonly ttlMs: number | null;
}

export interface ExecJob extends JobCommon {
  readonly context: 'exec';
  readonly service: string;
  readonly command: readonly string[];
  readonly user: string | null;
}

export interface HttpJob extends JobCommon {
  readonly context: 'http';
  readonly call: HttpCall;
}

export type JobSpec = ContainerJob | ExecJob | HttpJob;

export type ExecProgram = Pick<ExecJob, 'context' | 'service' | 'command' | 'user' | 'environment'>;
/** What a job runs. The actions `exec` and `http` run the same without a job. */
export type Program = ContainerJob | ExecProgram | Pick<HttpJob, 'context' | 'call'>;

/** Wraps a script in a shell that exits at the first failing command. */
const scriptCommand = (script: string): readonly string[] => ['/bin/sh', '-e', '-c', script];

export function toHttpCall(call: NonNullable<Declared['http']>): HttpCall {
  return {
    url: call.url,
    method: call.method ?? 'GET',
    headers: call.headers ?? {},
    body: call.body ?? null,
    statuses: call.status ?? null,
  };
}

export const normalizeJobEnvironment = (declared: Readonly<UnknownMap> = {}): Record<string, string> =>
  mapValues(declared, (value) => String(value ?? ''));

/** Expects a document that has passed schema and semantic validation. */
export function toJobSpec(name: string, declared: Declared): JobSpec {
  const common: JobCommon = {
    name,
    timeoutMs: parseDuration(declared.timeout ?? ''),
    retries: declared.retries ?? null,
    environment: normalizeJobEnvironment(declared.environment),
    ...(declared.start_dependencies === false ? { startsDependencies: false } : {}),
  };
  const context = declared.context ?? 'container';
  if (context === 'http') {
    if (!declared.http) throw new Error(`job ${name} has the http context but no request`);
    return { ...common, context, call: toHttpCall(declared.http) };
  }
  const command =
    declared.script !== undefined
      ? scriptCommand(declared.script)
      : declared.command !== undefined
        ? splitCommand(declared.command)
        : null;
  if (context === 'exec') {
    if (!declared.service || !command) throw new Error(`job ${name} has the exec context but no service or command`);
    return { ...common, context, service: declared.service, command, user: declared.user ?? null };
  }
  const policy = [declared.delete_policy ?? []].flat();
  // A script starts its own shell. Clear the image's entrypoint, which would otherwise receive that shell as arguments.
  const clearsEntrypoint = declared.script !== undefined && declared.entrypoint === undefined;
  return {
    ...common,
    context,
    service: declared.service ?? null,
    image: declared.image ?? null,
    entrypoint: clearsEntrypoint ? [] : declared.entrypoint === undefined ? null : splitCommand(declared.entrypoint),
    command,
    user: declared.user ?? null,
    workingDir: declared.working_dir ?? null,
    networks: declared.networks ?? null,
    volumes: declared.volumes ?? null,
    deleteAfter: { success: policy.includes('succeeded'), failure: policy.includes('failed') },
    ttlMs: parseDuration(declared.ttl ?? ''),
  };
}
