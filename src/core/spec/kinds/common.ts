// The schemas that several kinds share. Diagnostics print each description after the word "expected".
import { type Static, type TSchema, Type } from 'typebox';

/** Makes an object schema reject unknown keys. */
export const strict = { additionalProperties: false } as const;

export const Name = Type.String({
  pattern: '^[a-z0-9][a-z0-9_-]{0,62}$',
  description: 'a name of lower-case letters, digits, `-` and `_`, at most 63 long, starting with a letter or digit',
});

/** A name that templates can use as `vars.NAME` or `plugs.NAME`. */
export const Identifier = Type.String({
  pattern: '^[A-Za-z_][A-Za-z0-9_]{0,62}$',
  description: 'an identifier of letters, digits and `_`, not starting with a digit',
});

/** A service of a Compose project. */
export const Service = Type.String({
  pattern: '^(?!__proto__$)[A-Za-z0-9._-]{1,255}$',
  description: 'the name of a service',
});

export const Duration = Type.String({
  pattern: '^(?:[0-9]{1,9}(?:ms|s|m|h|d)){1,5}$',
  description: 'a duration such as "30s", "10m", "1h30m" or "2d"',
});

/** A duration that must be greater than zero. */
export const Timeout = Type.String({
  pattern: '^(?=[^1-9]*[1-9])(?:[0-9]{1,9}(?:ms|s|m|h|d)){1,5}$',
  description: 'a duration above zero such as "30s", "10m" or "1h30m"',
});

/** For process arguments and environment variables, which a NUL would truncate. */
export const WITHOUT_NUL = '^[^\\u0000]*$';
/** For values that must stay on one line, such as names in logs and HTTP headers. */
export const WITHOUT_CONTROLS = '^[^\\u0000-\\u0008\\u000a-\\u001f\\u007f]*$';

export const TIMESTAMP_PATTERN =
  '^[0-9]{4}-[0-9]{2}-[0-9]{2}(?:[Tt ][0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\\.[0-9]{1,9})?)?(?:[Zz]|[+-][0-9]{2}:[0-9]{2}))?$';

export const Timestamp = Type.String({
  pattern: TIMESTAMP_PATTERN,
  description: 'a date and time such as 2026-12-01T00:00:00Z',
});

export const Cron = Type.String({
  pattern: '^[ \\t]*(?:[A-Za-z0-9*/,?LW#-]+[ \\t]+){4,5}[A-Za-z0-9*/,?LW#-]+[ \\t]*$',
  maxLength: 200,
  description: 'a cron expression of five fields such as "0 3 * * *"',
});

const Timezone = Type.String({
  pattern: '^[A-Za-z0-9_+/-]{1,64}$',
  description: 'a time zone such as Europe/Berlin',
});

export const Window = Type.Object(
  {
    allow: Type.Optional(Cron),
    deny: Type.Optional(Cron),
    duration: Duration,
    timezone: Type.Optional(Timezone),
  },
  { ...strict, description: 'a window in which changes are made (`allow`) or frozen (`deny`)' },
);

export const ZonedCron = Type.Object({ cron: Cron, timezone: Type.Optional(Timezone) }, strict);

export const scheduleOf = (work: string) =>
  Type.Union([Cron, ZonedCron], {
    description: `when to ${work}: a cron expression in UTC, or a map of \`cron\` and \`timezone\``,
  });

export const Port = Type.String({
  pattern: '^[0-9A-Za-z.:\\[\\]/-]{1,100}$',
  description: 'a published port in Compose short syntax such as "8443:8443" or "127.0.0.1:8080:80/tcp"',
});

export const Glob = Type.String({
  pattern: '^!?[^/\\\\\\u0000-\\u001f][^\\\\\\u0000-\\u001f]{0,199}$',
  description: 'a glob of folders relative to the repository root, without a leading `/`',
});

export const Url = Type.String({
  pattern: '^https?://[^\\s]{1,2000}$',
  description: 'an http or https URL',
});

/** Builds the schema of a string enum. */
export const oneOf = <const T extends readonly string[]>(
  values: T,
  options: { description?: string; default?: T[number] } = {},
) => Type.Unsafe<T[number]>({ type: 'string', enum: [...values], ...options });

/** A map whose keys are all checked by `key`, a string schema. */
export const mapOf = <V extends TSchema>(key: object, value: V, description: string) =>
  Type.Unsafe<Record<string, Static<V>>>({
    type: 'object',
    propertyNames: key,
    additionalProperties: value,
    description,
  });

/** A scalar that can be used as an environment variable or a template value. */
export const Plain = Type.Union([Type.String(), Type.Number(), Type.Boolean()], {
  description: 'a string, a number, true or false',
});

/** Builds the `apiVersion` and `kind` fields that every document has. */
export const documentHeader = <const K extends string>(kind: K) => ({
  apiVersion: Type.Literal('windlass/v1', { description: 'the version of the format' }),
  kind: Type.Literal(kind, { description: 'the type of the document' }),
});
