// Asks for the dashboard's address and a receiver of alerts.
import { randomBytes } from 'node:crypto';
import { RECEIVER_KINDS } from '../../../core/notify/receiver-settings.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { NONE } from './answers.ts';
import type { Interview } from './interview.ts';

const ADDRESS = '127.0.0.1:8470';
const RECEIVER = 'alerts';
const GENERATED = { tokenFile: 'api-token', webhookSecretFile: 'webhook-secret' } as const;

export async function askDashboard({ host, answers, draft, pass }: Interview): Promise<void> {
  const { api = {} } = draft.config;
  if (api.listen !== undefined && (answers.flag('dashboard') ?? api.listen) === api.listen) return;
  const isFirstRun = host.found.text === undefined || host.found.movedFrom !== null;
  const listen = await answers.text('dashboard', 'Address of the dashboard, or none', isFirstRun ? ADDRESS : NONE);
  if (listen === NONE) {
    if (api.listen !== undefined) throw new UsageError(`to turn the dashboard off, remove \`api\` from ${draft.path}`);
    return;
  }
  await host.testAddress(listen, api.listen);
  draft.replace(['api', 'listen'], listen);
  pass('dashboard', `${listen} is free`);
  // A server that was already on keeps its ways to sign in, which may be in variables.
  if (api.listen !== undefined) return;
  for (const [key, name] of Object.entries(GENERATED)) {
    if (key in api) continue;
    const secret = (await host.readFile(draft.locate(name))) ?? randomBytes(32).toString('hex');
    draft.add(['api', key], draft.addFile(name, secret));
  }
}

export async function askReceiver(interview: Interview): Promise<void> {
  const { host, answers, draft } = interview;
  const { text, config } = draft;
  if (config.notify?.length && !answers.flag('notify')) return;
  const kind = await answers.choice('notify', 'Where should alerts go?', RECEIVER_KINDS);
  if (kind === NONE) return;
  const receiver = {
    name: RECEIVER,
    kind,
    ...(await (kind === 'email' ? askMail(interview) : askHttp(interview, kind))),
  };
  draft.addNamed(['notify'], config.notify, receiver);
  if (draft.text === text) return;
  await host.testReceiver(draft, RECEIVER);
  interview.pass('alerts', 'a test message was delivered');
}

/** The URL goes into a file, because it is usually all that a sender needs. */
async function askHttp({ answers, draft }: Interview, kind: string): Promise<object> {
  const message = kind === 'ntfy' ? 'URL of the topic' : 'URL to post to';
  const url = answers.flag('notify-url') ?? (await answers.secret('notify-url-file', message));
  if (!/^https?:\/\/\S+$/.test(url.trim()))
    throw new UsageError("the receiver's URL must start with http:// or https://");
  const token =
    kind === 'ntfy' && (await answers.secret('notify-token-file', 'Access token, if the topic needs one', ''));
  return {
    urlFile: draft.addFile('alerts-url', url),
    ...(token && { tokenFile: draft.addFile('alerts-token', token) }),
  };
}

async function askMail({ answers, draft }: Interview): Promise<object> {
  const url = await answers.text('notify-url', 'Mail server, as smtp://HOST:PORT or smtps://HOST');
  const to = await answers.text('notify-to', "Recipient's address");
  const from = await answers.text('notify-from', "Sender's address", to);
  const username = await answers.text('notify-user', 'User name, if the server needs one', '');
  const password = username && (await answers.secret('notify-token-file', 'Password for the mail server'));
  return { url, from, to: [to], ...(username && { username, passwordFile: draft.addFile('alerts-token', password) }) };
}
