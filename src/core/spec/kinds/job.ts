// The schema of a job, which runs in its own container, in a running service, or as an HTTP request.
import { type Static, Type } from 'typebox';
import { parseJobMount } from '../../hook/mount.ts';
import { Duration, documentHeader, Name, oneOf, Service, scheduleOf, strict, Timeout, WITHOUT_NUL } from './common.ts';
import { Call, Command, checkHookCommand, checkHookUrl, Environment, hasTemplate } from './hooks.ts';

const CONTEXTS = ['container', 'exec', 'http'] as const;

const DeletePolicy = oneOf(['before-creation', 'succeeded', 'failed'], {
  description: 'one of before-creation, succeeded, failed',
});

export const Job = Type.Object(
  {
    ...documentHeader('Job'),
    name: Type.Optional(Name),
    description: Type.Optional(Type.String()),
    context: Type.Optional(
      oneOf(CONTEXTS, { description: 'where it runs: container, exec or http', default: 'container' }),
    ),
    service: Type.Optional(Service),
    image: Type.Optional(Type.String({ minLength: 1, description: 'the image; defaults to the image of `service`' })),
    entrypoint: Type.Optional(Command),
    command: Type.Optional(Command),
    script: Type.Optional(
      Type.String({ minLength: 1, pattern: WITHOUT_NUL, description: 'a shell script, without NUL characters' }),
    ),
    environment: Type.Optional(Environment),
    user: Type.Optional(Type.String({ minLength: 1, description: 'a user, or USER:GROUP' })),
    working_dir: Type.Optional(Type.String({ minLength: 1 })),
    networks: Type.Optional(
      Type.Array(Type.String({ minLength: 1 }), { description: 'networks instead of those of `service`' }),
    ),
    volumes: Type.Optional(
      Type.Array(Type.String({ minLength: 1 }), { description: 'mounts instead of those of `service`' }),
    ),
    start_dependencies: Type.Optional(
      Type.Boolean({
        description: 'whether a deploy first starts what `service` depends on, if it is missing or down',
        default: true,
      }),
    ),
    http: Type.Optional(Call),
    schedule: Type.Optional(scheduleOf('run the job')),
    manual: Type.Optional(
      Type.Boolean({ description: 'whether the API and the dashboard may start the job', default: false }),
    ),
    timeout: Type.Optional(Timeout),
    retries: Type.Optional(Type.Integer({ minimum: 0, maximum: 100 })),
    delete_policy: Type.Optional(
      Type.Union([DeletePolicy, Type.Array(DeletePolicy, { uniqueItems: true })], {
        description: 'any of before-creation (always enabled), succeeded, failed',
      }),
    ),
    ttl: Type.Optional(Duration),
  },
  {
    ...strict,
    title: 'Windlass Job',
    description: 'A job that runs in a hook, by hand or on a schedule (NAME.job.yaml).',
  },
);
export type Job = Static<typeof Job>;

/**
 * Whether the job has `manual` or `schedule`, and so can start without a hook or a command on the controller's host.
 */
export const isStandalone = ({ manual, schedule }: Job): boolean => manual === true || schedule !== undefined;

/** The keys that only apply to `context: container`. */
const CONTAINER_KEYS = ['image', 'entrypoint', 'working_dir', 'volumes', 'networks', 'delete_policy', 'ttl'] as const;

/** Checks what the schema cannot express. An empty `key` refers to the whole document. */
export function checkJobDocument(
  job: Job,
): readonly { readonly key: string; readonly summary: string; readonly help: string; readonly index?: number }[] {
  const errors: { key: string; summary: string; help: string; index?: number }[] = [];
  const context = job.context ?? 'container';
  const add = (key: string, summary: string, help: string) => errors.push({ key, summary, help });
  if (job.start_dependencies !== undefined && !job.service)
    add('start_dependencies', 'a job without `service` has no dependencies', 'remove `start_dependencies`');
  if (context === 'http') {
    if (!job.http) add('', 'an http job needs `http`', 'write `http: { url: … }`');
    const problem = job.http && !hasTemplate(job.http.url) ? checkHookUrl(job.http.url) : null;
    if (problem !== null) add('http', '`http.url` is not a valid URL', problem);
    for (const key of [...CONTAINER_KEYS, 'service', 'command', 'script', 'user', 'environment'] as const)
      if (job[key] !== undefined)
        add(key, `\`${key}\` is not allowed in an http job`, `remove \`${key}\`, or use another context`);
    return errors;
  }
  for (const key of ['command', 'entrypoint'] as const) {
    const problem = checkHookCommand(job[key]);
    if (problem !== null) add(key, `\`${key}\` is not a valid command`, problem);
  }
  if (job.http) add('http', `\`http\` is not allowed in a job with context ${context}`, 'write `context: http`');
  if (job.command !== undefined && job.script !== undefined)
    add('script', 'both `command` and `script` are given', 'keep one of them');
  if (context === 'exec') {
    if (!job.service) add('', 'an exec job needs `service`', 'name the service in which it runs');
    if (job.command === undefined && job.script === undefined)
      add('', 'an exec job needs `command` or `script`', 'add one of the two keys');
    for (const key of CONTAINER_KEYS)
      if (job[key] !== undefined)
        add(key, `\`${key}\` is not allowed in an exec job`, `remove \`${key}\`, or use \`context: container\``);
  } else if (!job.service && !job.image)
    add('', 'a container job needs `service` or `image`', 'name the service whose image it uses');
  for (const [index, text] of (job.volumes ?? []).entries())
    if (parseJobMount(text) === null)
      errors.push({
        key: 'volumes',
        index,
        summary: `${JSON.stringify(text)} is not a valid mount`,
        help: 'use VOLUME:/path, ./folder:/path or /folder:/path, and append `:ro` for read-only',
      });
  return errors;
}
