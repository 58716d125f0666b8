// The schemas of `heartbeat` and of an entry of `notify` in windlass.yaml. Which keys go together is checked when it is read.
import { Type } from 'typebox';
import { RECEIVER_KINDS } from '../../notify/receiver-settings.ts';
import { Duration, Name, oneOf, strict } from './common.ts';

const file = (description: string) => Type.Optional(Type.String({ pattern: '^[^\\u0000]{1,4096}$', description }));

const ADDRESS = '[^\\s\\u0000-\\u001f<>@,;:"()\\\\]{1,64}@[^\\s\\u0000-\\u001f<>@,;:"()\\\\]{1,255}';

const priority = (fallback: number) =>
  Type.Optional(Type.Integer({ minimum: 1, maximum: 5, description: 'a priority from 1 to 5', default: fallback }));

export const Receiver = Type.Object(
  {
    name: Type.Optional(Name),
    kind: Type.Optional(
      oneOf(RECEIVER_KINDS, {
        description: '`webhook`, `slack`, `discord`, `ntfy`, `apprise` or `email`',
        default: 'webhook',
      }),
    ),
    url: Type.Optional(
      Type.String({
        pattern: '^(?:https?|smtps?)://[^\\s]{1,2000}$',
        description: 'an http or https URL; for `email`, smtp://HOST[:PORT] or smtps://HOST[:PORT]',
      }),
    ),
    urlFile: file('a file with the http or https URL, instead of `url`'),
    caFile: file('a PEM file with the CA certificates of the server; it replaces the default CAs'),
    secretFile: file('a file with the key that signs the messages of a `webhook`'),
    tokenFile: file('a file with an access token for `ntfy`'),
    username: Type.Optional(
      Type.String({ pattern: '^[^\\u0000-\\u001f]{1,255}$', description: 'the user for `ntfy`, `apprise` or `email`' }),
    ),
    passwordFile: file('a file with the password of `username`'),
    priority: Type.Optional(
      Type.Object(
        { info: priority(2), warning: priority(3), error: priority(4) },
        { ...strict, description: 'a map from level to `ntfy` priority' },
      ),
    ),
    from: Type.Optional(
      Type.String({
        pattern: `^(?:${ADDRESS}|[^\\u0000-\\u001f<>@,;:"()\\\\]{1,100} <${ADDRESS}>)$`,
        description: 'the sender of an `email`, such as windlass@example.org or Windlass <windlass@example.org>',
      }),
    ),
    to: Type.Optional(
      Type.Array(Type.String({ pattern: `^${ADDRESS}$`, description: 'an e-mail address' }), {
        minItems: 1,
        maxItems: 50,
        description: 'the recipients of an `email`',
      }),
    ),
    starttls: Type.Optional(
      Type.Boolean({
        description:
          'whether an smtp:// connection must use STARTTLS (true) or never uses it (false); by default it is used if offered, and required with a password or `caFile`',
      }),
    ),
    levels: Type.Optional(
      Type.Array(oneOf(['info', 'warning', 'error'], { description: 'info, warning or error' }), {
        minItems: 1,
        description: 'the levels to send; default: all',
      }),
    ),
    stacks: Type.Optional(Type.Array(Type.String({ minLength: 1 }), { description: 'names or globs of stacks' })),
  },
  { ...strict, description: 'a receiver of notifications' },
);

export const Heartbeat = Type.Object(
  {
    url: Type.Optional(Type.String({ pattern: '^https?://[^\\s]{1,2000}$', description: 'an http or https URL' })),
    urlFile: file('a file with the http or https URL, instead of `url`'),
    caFile: file('a PEM file with the CA certificates of the server; it replaces the default CAs'),
    interval: Type.Optional(Duration),
  },
  { ...strict, description: 'a URL that the controller requests for as long as reconciling works' },
);
