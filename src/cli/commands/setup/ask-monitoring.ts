// Asks for the dashboard's address and a receiver of alerts.
import { randomBytes } from 'node:crypto';
import { RECEIVER_KINDS, type ReceiverKind } from '../../../core/notify/receiver-settings.ts';
import type { Controller } from '../../../core/spec/kinds/controller.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Answers, NONE } from './answers.ts';
import { decline, wasDeclined } from './declined.ts';
import { hasChanged, type Interview } from './interview.ts';

type Receiver = NonNullable<Controller['notify']>[number];

const ADDRESS = '127.0.0.1:8470';
const RECEIVER = 'alerts';
const RECEIVER_FLAGS = ['url', 'url-file', 'token-file', 'to', 'from', 'user'].map((name) => `notify-${name}`);
const KIND_QUESTION = 'What kind of receiver is that?';
const GENERATED = { tokenFile: 'api-token', webhookSecretFile: 'webhook-secret' } as const;

export async function askDashboard({ host, answers, draft, pass }: Interview): Promise<void> {
  const { api = {} } = draft.config;
  if (api.listen !== undefined && (answers.flag('dashboard') ?? api.listen) === api.listen) return;
  const isFirstRun = host.found.text === undefined || host.found.movedFrom !== null;
  const listen = await answers.usualText('dashboard', 'Address of the dashboard, or none', isFirstRun ? ADDRESS : NONE);
  if (listen === NONE) {
    if (api.listen !== undefined) throw new UsageError(`to turn the dashboard off, remove \`api\` from ${draft.path}`);
    return;
  }
  await host.testAddress(listen, api.listen);
  draft.replace(['api', 'listen'], listen);
  pass('dashboard', `${listen} is free`);
  // No token or webhook secret is generated for a server that was already on. It keeps its ways to sign in, which may
  // be in environment variables.
  if (api.listen !== undefined) return;
  for (const [key, name] of Object.entries(GENERATED)) {
    if (key in api) continue;
    const secret = (await host.readFile(draft.locate(name))) ?? randomBytes(32).toString('hex');
    draft.add(['api', key], draft.addFile(name, secret));
  }
}

export async function askReceiver(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const before = draft.copy();
  const { notify } = draft.config;
  const isNamed = answers.hasAny(['notify', ...RECEIVER_FLAGS]);
  if (!isNamed && (notify?.length || (await wasDeclined(interview, 'notify')))) return;
  const named = answers.flag('notify') && (await answers.choice('notify', KIND_QUESTION, RECEIVER_KINDS));
  if (named === NONE) return await decline(interview, 'notify');
  const present = notify?.find(({ name }) => name === RECEIVER);
  const presentUrl = present?.url ?? (present?.urlFile && (await host.readFile(present.urlFile))?.trim());
  const url = await askUrl(answers, named, !named || named === present?.kind ? presentUrl : undefined);
  if (url === NONE) return await decline(interview, 'notify');
  // The token or password of a receiver is never sent to another address.
  const known = url === presentUrl ? present : undefined;
  const kind =
    named || known?.kind || guessKind(url) || (await answers.choice('notify', KIND_QUESTION, RECEIVER_KINDS));
  if (kind === NONE) throw new UsageError('cannot tell what kind of receiver has that URL\n  help     pass --notify');
  const kept = known?.kind === kind ? known : undefined;
  const { levels, stacks } = present ?? {};
  const receiver = {
    ...kept,
    name: RECEIVER,
    ...(!kept && { kind, ...(levels && { levels }), ...(stacks && { stacks }) }),
    ...(await (kind === 'email' ? askMail(interview, url, kept) : askHttp(interview, url, kind, kept))),
  };
  draft.putNamed(['notify'], notify, receiver);
  if (!(await hasChanged(interview, before))) return;
  await host.testReceiver(draft, RECEIVER);
  interview.pass('alerts', 'a test message was delivered');
}

/** `known` is the URL of a receiver that is being changed. The URL is typed unseen, because it is usually a secret. */
async function askUrl(answers: Answers, kind: string | undefined, known: string | undefined): Promise<string> {
  const given = answers.flag('notify-url');
  if (given !== undefined) return given.trim();
  if (known && answers.hasAny(RECEIVER_FLAGS) && answers.flag('notify-url-file') === undefined) return known;
  if (kind === 'email')
    return await answers.text('notify-url', 'Mail server, as smtp://HOST:PORT or smtps://HOST', known);
  const message = kind
    ? `URL of the ${kind === 'ntfy' ? 'topic' : 'receiver'}`
    : 'Where should alerts go? The URL of an ntfy topic, a webhook or a mail server (smtp://HOST:PORT), or nothing';
  return (await answers.secret('notify-url-file', message, kind ? known : NONE)).trim();
}

function guessKind(url: string): ReceiverKind | undefined {
  const { protocol = '', hostname = '' } = URL.parse(url) ?? {};
  if (/^smtps?:$/.test(protocol)) return 'email';
  if (!/^https?:$/.test(protocol))
    throw new UsageError("the receiver's URL must start with https://, http:// or smtp://");
  if (hostname === 'hooks.slack.com') return 'slack';
  if (/(?:^|\.)discord(?:app)?\.com$/.test(hostname)) return 'discord';
  return /^ntfy(?:\.|$)/.test(hostname) ? 'ntfy' : undefined;
}

/** The URL is stored in a file like a secret, because knowing it is usually enough to send messages. */
async function askHttp({ answers, draft }: Interview, url: string, kind: string, kept?: Receiver): Promise<object> {
  if (!/^https?:\/\/\S+$/.test(url)) throw new UsageError("the receiver's URL must start with http:// or https://");
  const token =
    kind === 'ntfy' &&
    !answers.assumes('notify-token-file') &&
    (await answers.secret('notify-token-file', 'Access token, if the topic needs one', ''));
  return {
    ...(!kept && { urlFile: draft.addFile('alerts-url', url) }),
    ...(token && { tokenFile: draft.addFile('alerts-token', token) }),
  };
}

async function askMail({ answers, draft }: Interview, url: string, kept?: Receiver): Promise<object> {
  if (URL.parse(url)?.password) throw new UsageError("the mail server's URL must not contain the password");
  const to =
    kept?.to && answers.assumes('notify-to') ? kept.to : [await answers.text('notify-to', "Recipient's address")];
  const from = await answers.usualText('notify-from', "Sender's address", kept?.from ?? to[0] ?? '');
  const question = 'User name, if the server needs one';
  const username = await (kept
    ? answers.usualText('notify-user', question, kept.username ?? '')
    : answers.text('notify-user', question, ''));
  const keepsPassword = username === kept?.username && answers.assumes('notify-token-file');
  const password =
    username && !keepsPassword && (await answers.secret('notify-token-file', 'Password for the mail server'));
  return {
    ...(!kept && { url }),
    from,
    to,
    ...(password && { username, passwordFile: draft.addFile('alerts-token', password) }),
  };
}
