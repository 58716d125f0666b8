// Sends a notification as a plain-text e-mail over SMTP.
import { once } from 'node:events';
import { isIP } from 'node:net';
import { hostname as readHostName } from 'node:os';
import { connect } from 'node:tls';
import { domainToASCII } from 'node:url';
import { createTransport } from 'nodemailer';
import type { Notification } from '../../core/notify/notification.ts';
import { formatDetails, formatTitle } from '../../core/notify/plain-text.ts';
import { hasWording } from '../../core/wording.ts';
import type { SendResult } from '../../ports/receiver.ts';
import type { Attempt, Sender } from './attempt.ts';
import { MAIL_WORDINGS } from './mail-wordings.ts';

const MAX_TEXT_LENGTH = 16_000;
const MAX_RESPONSE_BYTES = 16 * 1024;
/** Mail servers ban an address after a few failed logins within minutes. */
const LOGIN_RETRY_MS = 3 * 60_000;
/** The share of an attempt's time that the greeting may take. The rest is for finding out why none came. */
const GREETING_SHARE = 0.8;
const DOMAIN = /^(?:[a-z0-9-]+\.)+[a-z][a-z0-9-]*$/i;
const FALLBACK_DOMAIN = 'windlass.invalid';

interface SmtpError extends Error {
  readonly code?: string;
  readonly responseCode?: number;
  readonly response?: string;
}

export const sendEmail: Sender = async (notification, attempt) => {
  const { url = '', username = '', caFile, starttls, from = '', to = [] } = attempt.settings;
  const { protocol, hostname, port } = new URL(url);
  const isTls = protocol === 'smtps:';
  const password = await attempt.readSecret('passwordFile');
  const server = { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) || (isTls ? 465 : 587) };
  const transport = createTransport({
    ...server,
    name: chooseGreeting(readHostName(), from),
    secure: isTls,
    requireTLS: password !== null || caFile !== undefined || starttls === true,
    ignoreTLS: starttls === false,
    tls: await attempt.loadTrust(),
    maxResponseSize: MAX_RESPONSE_BYTES,
    greetingTimeout: attempt.timeoutMs * GREETING_SHARE,
    socketCloseTimeout: 0,
    // Without `forceAuth`, the login would be skipped silently if the server did not offer one.
    ...(password !== null && { auth: { user: username, pass: password }, forceAuth: true }),
  });
  try {
    const message = { from, to: [...to], ...buildMessage(notification, from), signal: attempt.signal };
    const { rejected = [] } = await transport.sendMail(message);
    // The message counts as delivered even if some recipients were rejected, because another attempt would send it
    // twice to the others.
    if (rejected.length === 0) return { outcome: 'delivered' };
    return { outcome: 'delivered', warning: `the server rejected ${attempt.quote(rejected.join(', '))}` };
  } catch (error) {
    if (attempt.signal.aborted) throw error;
    const { message, responseCode } = error as SmtpError;
    if (responseCode !== undefined) return classifyResponse(error as SmtpError, responseCode, attempt);
    if (isTls && hasWording(MAIL_WORDINGS.notTls, message))
      return { outcome: 'retry', detail: 'the port does not use TLS; for STARTTLS, write smtp:// instead of smtps://' };
    if (!isTls && hasWording(MAIL_WORDINGS.noGreeting, message) && (await answersTls(server, attempt.signal)))
      return { outcome: 'retry', detail: 'the port uses TLS from the start; write smtps:// instead of smtp://' };
    const help = hasWording(MAIL_WORDINGS.unknownAuthority, message) ? '; for a private CA, set `caFile`' : '';
    return { outcome: 'retry', detail: `the SMTP connection failed: ${attempt.quote(message)}${help}` };
  } finally {
    transport.close();
  }
};

/** Whether the port answers a TLS handshake, even with an alert or an untrusted certificate. No data is sent. */
async function answersTls({ host, port }: { host: string; port: number }, signal: AbortSignal): Promise<boolean> {
  const socket = connect({ host, port, ...(!isIP(host) && { servername: host }) });
  try {
    await once(socket, 'secureConnect', { signal });
    return true;
  } catch (error) {
    return Boolean(socket.authorizationError) || /_ALERT_/.test((error as SmtpError).code ?? '');
  } finally {
    socket.destroy();
  }
}

const getDomain = (from: string): string =>
  domainToASCII(from.slice(from.lastIndexOf('@') + 1).replace('>', '')) || FALLBACK_DOMAIN;

/**
 * Chooses the name for SMTP's EHLO: the host's name if that is a real domain, else the sender's domain. Relays refuse a
 * greeting that names the loopback address or no domain, which is all that most hosts know of themselves.
 */
export function chooseGreeting(hostName: string, from: string): string {
  const isDomain = (name: string): boolean => DOMAIN.test(name) && !/^localhost\.|\.local(?:domain|host)?$/i.test(name);
  return [hostName, getDomain(from)].find(isDomain) ?? FALLBACK_DOMAIN;
}

function buildMessage(notification: Notification, from: string) {
  return {
    // `=?` is broken up, because a mail program would decode text that looks like an RFC 2047 encoded word, and so show
    // characters that were never escaped.
    subject: `[Windlass] ${formatTitle(notification).replaceAll('=?', '= ?')}`,
    text: `${[formatDetails(notification, MAX_TEXT_LENGTH), notification.url].filter(Boolean).join('\n')}\n`,
    date: new Date(notification.time),
    messageId: `<${encodeURIComponent(notification.id)}@${getDomain(from)}>`,
    // This keeps out-of-office replies away (RFC 3834).
    headers: { 'Auto-Submitted': 'auto-generated' },
  };
}

function classifyResponse({ code, response = '' }: SmtpError, responseCode: number, attempt: Attempt): SendResult {
  // TLS and the login fail for every message alike, and the operator can repair them while the messages wait.
  if (code === 'ETLS')
    return {
      outcome: 'retry',
      detail: `STARTTLS is required, but the server responded with ${attempt.quote(response)}`,
    };
  const detail = `SMTP ${attempt.quote(response)}`;
  if (code === 'EAUTH' || responseCode === 530) return { outcome: 'retry', detail, afterMs: LOGIN_RETRY_MS };
  return { outcome: responseCode >= 500 ? 'refused' : 'retry', detail };
}
