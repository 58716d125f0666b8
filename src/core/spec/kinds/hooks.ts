// The schema of hook phases and actions.
import { type Static, type TObject, Type } from 'typebox';
import { getErrorMessage } from '../../fault.ts';
import { splitCommand } from '../../hook/split-command.ts';
import { RUNTIME_SCHEMES } from '../ref.ts';
import {
  Duration,
  mapOf,
  Name,
  oneOf,
  Plain,
  Service,
  strict,
  Timeout,
  WITHOUT_CONTROLS,
  WITHOUT_NUL,
} from './common.ts';

export const OPERATIONS = [
  'install',
  'update',
  'uninstall',
  'scale',
  'backup',
  'restore',
  'recover',
  'clone',
  'move',
  'rollback',
] as const;

export const PHASES = [
  ...OPERATIONS.flatMap((operation) => [`pre_${operation}`, `post_${operation}`] as const),
  'post_deployed',
  'test',
] as const;
export type HookPhase = (typeof PHASES)[number];

/** The operations whose post phase may have actions with `always`. */
export const ALWAYS_OPERATIONS = ['backup', 'restore', 'recover', 'clone', 'move'] as const;

const commonFields = {
  name: Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: 100,
      pattern: WITHOUT_CONTROLS,
      description: 'one line without control characters: the name of the action in plans and logs',
    }),
  ),
  timeout: Type.Optional(Timeout),
  on_failure: Type.Optional(oneOf(['abort', 'continue'], { description: '`abort` or `continue`', default: 'abort' })),
  weight: Type.Optional(
    Type.Integer({
      minimum: -1_000_000,
      maximum: 1_000_000,
      description: 'an integer; lower ones run first',
      default: 0,
    }),
  ),
  retries: Type.Optional(
    Type.Integer({ minimum: 0, maximum: 100, description: 'the number of retries after a failure', default: 0 }),
  ),
  once: Type.Optional(
    oneOf(['revision'], {
      description: '`revision`: run only once for a desired state, until another one is deployed',
    }),
  ),
  always: Type.Optional(
    Type.Boolean({
      description:
        '`true` to run this action of a post phase even if the backup, restore, recovery, clone or move fails',
      default: false,
    }),
  ),
};

const RuntimeRef = Type.String({
  pattern: `^ref\\+(?:${RUNTIME_SCHEMES.join('|')})://[a-z0-9]\\S{0,500}$`,
  description: 'a runtime ref such as "ref+hook://previous"',
});

const withoutNul = { pattern: WITHOUT_NUL, description: 'text without NUL characters' };

export const Command = Type.Union(
  [Type.String({ minLength: 1, ...withoutNul }), Type.Array(Type.String(withoutNul), { minItems: 1, maxItems: 1000 })],
  { description: 'a command as a string or a list of arguments, without NUL characters' },
);

/** Apps may use `{{ … }}`, with spaces inside. A templated URL is validated after rendering. */
const CallUrl = Type.String({
  pattern: '^https?://(?:[^\\s{]|\\{(?!\\{)|\\{\\{[^{}\\r\\n]*\\}\\})+$',
  maxLength: 2000,
  description: 'an http or https URL',
});

export const Environment = mapOf(
  { pattern: '^[A-Za-z_][A-Za-z0-9_]*$', description: 'the name of an environment variable' },
  Type.Union([Type.String(withoutNul), Type.Number(), Type.Boolean()], {
    description: 'a string without NUL characters, a number, true or false',
  }),
  'environment variables',
);

export const Call = Type.Object(
  {
    url: CallUrl,
    method: Type.Optional(
      oneOf(['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'], { description: 'an HTTP method', default: 'GET' }),
    ),
    headers: Type.Optional(
      mapOf(
        { pattern: '^[A-Za-z0-9-]{1,100}$', description: 'the name of a header' },
        Type.String({ pattern: WITHOUT_CONTROLS, description: 'one line without control characters' }),
        'request headers',
      ),
    ),
    body: Type.Optional(Type.String({ description: 'the body of the request' })),
    status: Type.Optional(
      Type.Array(Type.Integer({ minimum: 100, maximum: 599, description: 'an HTTP status' }), {
        minItems: 1,
        description: 'the status codes that count as success; default: any 2xx',
      }),
    ),
  },
  { ...strict, description: 'an HTTP request' },
);

const Condition = Type.Object(
  {
    value: Type.String({ description: 'the value to test, usually a ref such as "ref+hook://outputs/NAME"' }),
    equals: Type.Optional(Plain),
    not_equals: Type.Optional(Plain),
    in: Type.Optional(Type.Array(Plain, { minItems: 1, description: 'a list of values' })),
    empty: Type.Optional(Type.Boolean({ description: 'true or false' })),
  },
  {
    ...strict,
    minProperties: 2,
    maxProperties: 2,
    description: '`value` and one of `equals`, `not_equals`, `in`, `empty`',
  },
);

const nonEmptyMapOf: typeof mapOf = (key, value, description) =>
  Type.Unsafe({ ...mapOf(key, value, description), minProperties: 1 });

const simpleActions = {
  job: Type.Object(
    {
      job: { ...Name, description: 'the name of a job, defined in NAME.job.yaml in the folder of the app or stack' },
      ...commonFields,
    },
    strict,
  ),
  scale: Type.Object(
    {
      scale: nonEmptyMapOf(
        Service,
        Type.Union([Type.Integer({ minimum: 0, maximum: 10_000 }), RuntimeRef], {
          description: 'a replica count or a runtime ref such as "ref+hook://previous"',
        }),
        'a map of services to replica counts',
      ),
      ...commonFields,
    },
    strict,
  ),
  halt: Type.Object(
    {
      halt: Type.Union([Type.Literal(true), Type.String({ minLength: 1 })], {
        description: '`true`, or the reason for skipping the remaining actions',
      }),
      ...commonFields,
    },
    strict,
  ),
  'wait-healthy': Type.Object(
    {
      'wait-healthy': Type.Union([Type.Literal(true), Service, Type.Array(Service, { minItems: 1 })], {
        description: 'a service, a list of services, or `true` for all',
      }),
      ...commonFields,
    },
    strict,
  ),
  exec: Type.Object(
    {
      exec: Type.Object(
        {
          service: Service,
          command: Command,
          user: Type.Optional(Type.String({ minLength: 1, ...withoutNul })),
          environment: Type.Optional(Environment),
        },
        { ...strict, description: '`service` and `command`' },
      ),
      ...commonFields,
    },
    strict,
  ),
  http: Type.Object({ http: Call, ...commonFields }, strict),
  backup: Type.Object(
    {
      backup: Type.Union([Type.Literal(true), Type.Object({ reason: Type.String({ minLength: 1 }) }, strict)], {
        description: '`true`, or a map with `reason`',
      }),
      ...commonFields,
    },
    strict,
  ),
  rehearse: Type.Object(
    {
      rehearse: Type.Literal(true, {
        description: '`true`; the update is first tried on a copy of the latest archive',
      }),
      timeout: commonFields.timeout,
      on_failure: commonFields.on_failure,
    },
    strict,
  ),
  sleep: Type.Object({ sleep: Duration, ...commonFields }, strict),
};

type SimpleAction = {
  [Verb in keyof typeof simpleActions]: Static<(typeof simpleActions)[Verb]>;
}[keyof typeof simpleActions];
export type Action = SimpleAction | IfAction;

export interface IfAction extends Readonly<Static<TObject<typeof commonFields>>> {
  readonly if: Static<typeof Condition>;
  readonly then: readonly Action[];
  readonly else?: readonly Action[];
}

// `then` and `else` contain actions, so the schema is recursive and its type is declared manually.
const Nested = Type.Unsafe<readonly Action[]>({
  type: 'array',
  items: { $ref: '#/$defs/action' },
  minItems: 1,
  description: 'a list of actions',
});

const actions = {
  ...simpleActions,
  // biome-ignore lint/suspicious/noThenProperty: `then` is a key of the hook format; the schema is never awaited
  if: Type.Object({ if: Condition, then: Nested, else: Type.Optional(Nested), ...commonFields }, strict),
};

export type ActionVerb = keyof typeof actions;
export const ACTIONS = Object.keys(actions) as readonly ActionVerb[];

/** Every kind that has hooks includes this in its `$defs`. */
export const actionDefinition = {
  action: { anyOf: Object.values(actions), description: `an action: one of ${ACTIONS.join(', ')}` },
};

export const Hooks = Type.Unsafe<Partial<Record<HookPhase, readonly Action[]>>>({
  type: 'object',
  properties: Object.fromEntries(
    PHASES.map((phase) => [
      phase,
      { type: 'array', items: { $ref: '#/$defs/action' }, maxItems: 200, description: 'a list of actions, in order' },
    ]),
  ),
  additionalProperties: false,
  description: 'hook phases and their actions',
});

/** Returns the key that determines the type of an action, such as `job` or `scale`. */
export function getActionVerb(action: Action): ActionVerb {
  const verb = ACTIONS.find((key) => key in action);
  if (!verb) throw new Error('an action that passed its schema has no verb');
  return verb;
}

/** Lists the services that an action refers to, each with its key path in the action. */
export function listActionServices(
  action: Action,
): readonly { readonly service: string; readonly path: readonly (string | number)[] }[] {
  if ('scale' in action) return Object.keys(action.scale).map((service) => ({ service, path: ['scale', service] }));
  if ('exec' in action) return [{ service: action.exec.service, path: ['exec', 'service'] }];
  const named = 'wait-healthy' in action ? action['wait-healthy'] : true;
  if (named === true) return [];
  if (typeof named === 'string') return [{ service: named, path: ['wait-healthy'] }];
  return named.map((service, index) => ({ service, path: ['wait-healthy', index] }));
}

/** Returns why a command is invalid, or null if it is valid. */
export function checkHookCommand(command: string | readonly string[] | undefined): string | null {
  if (command === undefined) return null;
  try {
    return splitCommand(command).length === 0 ? 'expected a command that is not empty' : null;
  } catch (error) {
    return getErrorMessage(error);
  }
}

/** Whether the URL contains template syntax. Such a URL can only be validated after rendering. */
export const hasTemplate = (url: string): boolean => /\{[{%]/.test(url);

/** Returns why a URL is invalid, or null if it is valid. */
export function checkHookUrl(url: string): string | null {
  if (/[\s\u0000-\u001f\u007f]/.test(url)) return 'expected a URL without spaces or control characters';
  return /^https?:\/\//.test(url) && URL.canParse(url) ? null : 'expected an http or https URL';
}
